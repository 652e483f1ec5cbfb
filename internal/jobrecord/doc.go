// Package jobrecord is the stored state of a scheduled job. Package schedule writes it. The
// command, the status page and the metrics read it, and need no cron parser for that.
//
// A record is the metadata of a lock named NAME:job:RANDOM:done. Metadata cannot change, so
// each change is a new lock. A job can have several records at a time, and the greatest by
// Compare counts. Three rules keep that safe:
//
//   - A writer releases only smaller records, after the cluster has confirmed its own.
//     So a crash at any point leaves the old state or the new one.
//   - The contents decide the order, not the arrival. So a late or repeated write cannot undo
//     progress, and neither can a record that only another identity may release.
//   - Times are dates in the record. The TTL only removes abandoned jobs, so it may be paused.
//
// Pauses, requests for a run, and their results are controls: locks named NAME:job-KIND-RANDOM:done.
// The same rules apply to each kind. They are not in the record, because operators write them
// without the job's lock, and the first release drops unknown keys when it rewrites a record.
package jobrecord
