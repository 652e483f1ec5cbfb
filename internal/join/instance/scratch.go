package instance

// A ScratchDisk ends with its instance, and its log need not survive a power cut while other voters have it, too.
type ScratchDisk interface {
	Disk
	// SetAlone says whether this instance is the only voter. It is called at each turn.
	SetAlone(alone bool) error
	// Keep leaves the log to the next start. It is called before Close, while the storage is closed.
	Keep() error
}

// tellDiskIfAlone waits for a view. Until then, the disk goes by what its last process has said.
func (in *Instance) tellDiskIfAlone(k *knowledge) error {
	disk, ok := in.cfg.Disk.(ScratchDisk)
	if !ok || k.view.Index == 0 {
		return nil
	}
	return disk.SetAlone(k.isOnlyVoter())
}

// keepNeededLog spares the next start a takeover, if this instance could neither hand its seat over
// nor mark the record as closed. After a failure, the log may be the cause.
func (in *Instance) keepNeededLog() error {
	disk, ok := in.cfg.Disk.(ScratchDisk)
	k := in.currentState()
	isClosed := k.arbiter.known != nil && k.arbiter.known.Closed.Node != 0
	if !ok || in.Err() != nil || !in.hasNeededLog(&k) || isClosed {
		return nil
	}
	return disk.Keep()
}
