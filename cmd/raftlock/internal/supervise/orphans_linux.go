package supervise

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// ReapChildren takes note of all children that have ended. A process that outlives a Run with
// Spec.Adopt needs it for the command's daemons. It must not be called during a Run.
func ReapChildren() {
	for {
		if pid, _ := unix.Wait4(-1, nil, unix.WNOHANG, nil); pid <= 0 {
			return
		}
	}
}

// adopt has orphans fall to this process, and notes whose they cannot be.
func (s *supervisor) adopt() error {
	if !s.Adopt {
		return nil
	}
	table, err := processes()
	if err != nil {
		return err
	}
	s.family.adopter = os.Getpid()
	for _, p := range table {
		if p.parent == s.family.adopter {
			s.family.others, s.family.shared = append(s.family.others, p.pid), unix.Getpgrp()
		}
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("adopt orphans: %w", err)
	}
	return nil
}

// reapNewOrphans asks the kernel who has ended: a read of the table for each orphan is too slow.
// The kernel names only one child at a time. If that one must stay, the table shows the rest.
func (s *supervisor) reapNewOrphans() {
	if s.family.adopter == 0 {
		return
	}
	for range 1000 { // a family that keeps forking must not put off its signals
		var info unix.Siginfo
		err := unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
		pid := int(changeOf(&info).pid)
		if err != nil || pid == 0 {
			return
		}
		if pid == s.child.pid || slices.Contains(s.family.others, pid) {
			break
		}
		_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // the next round checks it
	}
	s.reapOrphans()
}

// reapOrphans takes note of the end of those who have fallen to us, and returns
// how many there were. A daemon that is spared may have new ones at every look, which do not count.
func (s *supervisor) reapOrphans() (members int) {
	if s.family.adopter == 0 {
		return 0
	}
	table, err := processes()
	if err != nil {
		return 1 // there may be one
	}
	known := map[int]bool{s.child.pid: true}
	for _, pid := range s.family.others {
		known[pid] = true
	}
	for _, p := range table {
		if p.parent != s.family.adopter || !p.ended() || known[p.pid] {
			continue
		}
		pid, err := unix.Wait4(p.pid, nil, unix.WNOHANG, nil)
		if reaped := err == nil && pid == p.pid; reaped && !s.family.ofOthers(p) && !s.spares(p) {
			members++
		}
	}
	return members
}
