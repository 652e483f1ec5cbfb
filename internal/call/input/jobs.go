package input

import "strings"

// JobStarted is the metadata JobStateKey of a job's record while a run is under way.
const JobStateKey, JobStarted = "state", "started"

// JobLimitedKey is in the metadata of such a record if the job limits its attempts. So that start must not be lost.
const JobLimitedKey = "limited"

// IsJobOwner reports whether a lock's owner is JobOwner, of any identity.
func IsJobOwner(owner string) bool {
	return owner == JobOwner || strings.HasSuffix(owner, "::"+JobOwner)
}

// IsRecord reports whether a grant stores the state of a job, or a success of client.Once. The metadata of that has UntilKey.
func IsRecord(lock, owner string, hasUntil bool) bool {
	return strings.HasSuffix(lock, DoneSuffix) && (hasUntil || IsJobOwner(owner))
}

// IsJobPause reports whether a lock stores a job's pause, or the end of one: see package jobrecord.
// Its name is random, and no work runs under it.
func IsJobPause(lock, owner string) bool {
	const mark, random = ":job-pause-", 10
	end := len(lock) - random - len(DoneSuffix)
	return end > len(mark) && strings.HasSuffix(lock[:end], mark) && strings.HasSuffix(lock, DoneSuffix) && IsJobOwner(owner)
}

// JobRecordStem is what the names of a job's records have in common, or those of its controls.
func JobRecordStem(lock string) string {
	const random = 16
	return lock[:max(0, len(lock)-random-len(DoneSuffix))]
}

// JobRecordSeries is a lock's name without its random part. That is the same for the records of a job, and for
// its controls of one kind. The latest of a series replaces the others.
func JobRecordSeries(lock string) string {
	return lock[:strings.LastIndexAny(strings.TrimSuffix(lock, DoneSuffix), ":-")+1]
}
