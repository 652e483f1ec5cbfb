// Package supervise runs a command that must not outlive a lock.
//
// Three processes take part. The *supervisor* is the program that calls Run: it
// holds the lock and says, again and again, until when. The *command* runs in a
// process group of its own, as a child of the supervisor, so that it can have
// the terminal. The *watchdog*, a process in a session of its own, ends the group
// when the time is over, whatever has become of the supervisor.
//
//	supervisor ── pipe: a new end, a loss, quit ───▶ watchdog
//	    │      ◀── pipe: armed, due, ending ────────    │
//	    └─ fork ─▶ gate ─ exec ─▶ command  ◀── TERM, KILL ┘
//
// # What it promises
//
// The command starts only after the watchdog has said that it is armed: it is
// forked as a gate, a small mode of the same program that waits for a word
// before it becomes the command, and goes away without one. The gate gets
// signals and the terminal only after it has said that it is ready.
//
// An end is an Instant on CLOCK_BOOTTIME, which all processes of a machine share
// and which counts the time that the machine was suspended. Before an end that
// is not moved, every process of the group gets SIGTERM and SIGCONT, and SIGKILL
// after Spec.Grace, no later than Spec.Guard before the end. It makes no
// difference whether the supervisor runs, is stopped, hangs or is dead: the
// watchdog does it, and a supervisor that runs does it too, should its watchdog
// be gone or stopped. A supervisor that dies ends its command at once, in the
// same two steps; and so does the death of the watchdog. Only who ends both at
// the same moment leaves a command behind, which then gets SIGTERM from the
// kernel and nothing more. Nobody ends the command while both are stopped.
//
// Run returns when nothing of the command's family runs any more: its group, and
// its descendants in other groups, such as the jobs of an interactive shell.
// That includes descendants in other sessions, with one exception: daemons are left
// alone if the command and all else in the supervisor's session have exited undisturbed.
//
// The supervisor adopts the family's orphans. If it is killed, the watchdog finds them
// by a mark that they inherit: a random soft limit on the resident set (ulimit -m).
//
// After a normal exit, what the command leaves behind has Spec.Linger to finish, and after a crash no time.
// Then it gets SIGTERM, and SIGKILL after Spec.Grace. SIGTSTP is ignored while the supervisor waits for it.
//
// # Signals
//
// Each process gets a signal as often as it would without a supervisor. A signal does not say who else
// has got it, so the supervisor keeps two *witnesses*: idle children that block all signals. One is in the
// supervisor's group, and one has its own, like the command. 100 ms after a signal, /proc shows what they have got:
//
//	pending at        the signal was for             it is passed on to
//	neither           the supervisor                 the command
//	the first         its group, as from timeout     the command's group
//	the second        all, as from systemd           nobody
//
// A witness that has got a signal is replaced. A key at the terminal does not wait. SIGTSTP, SIGCONT and
// SIGWINCH always go to the command's group, and so does SIGHUP if the terminal has just hung up.
//
// SIGHUP, SIGINT, SIGQUIT and SIGTERM ask for a shutdown, and cancel Spec.Linger, also in advance. When
// the command has ended, each process of the rest gets SIGTERM once its parent has ended, or together with a
// parent that is a shell, unless it has got one already. With hidepid, all get it at once. So they do after a SIGINT
// or SIGQUIT for the group, except those that have got that signal and do not ignore it. With Spec.Patient,
// no SIGKILL follows until a second signal comes or the lock ends.
// A SIGHUP that the command outlives by 5 s was a reload, and earns no patience.
//
// To end the family, the supervisor and the watchdog together send it one SIGTERM. So a process
// that was started after it gets only SIGKILL.
//
// # What it cannot do
//
// A machine that is suspended over the end wakes up with the command in it: it is
// ended at once, but not before. A process that has changed its user cannot be
// signalled, and one in an uninterruptible wait dies when that is over; Run waits
// for it. A descendant loses the mark if it sets that limit itself, as su and an inner
// supervisor do. When the supervisor was killed, such a process is found only through its
// parent or its group, or if it was there at the last new end. A chain of processes that
// each make a new group and live for only milliseconds may be ended late.
//
// After exec in a shell with background jobs, the orphans of those jobs fall to the supervisor, too.
// It spares those in its own process group, and in a group or session that such a job leads. Any other
// orphan counts as the command's: for example, one that timeout has started within a job's script.
//
// A read of /proc is slow if there are thousands of processes, and it can hang. Then:
//
//   - Descendants outside the group may be ended late.
//   - The group may get no SIGTERM, or get it without SIGCONT.
//   - Signals and a loss wait for the read. New ends do not.
//   - The group gets SIGKILL before the last end. If the supervisor is dead, it gets SIGSTOP
//     on time, and SIGKILL after the read.
//
// If /proc cannot be read until half a second after SIGKILL, only the command's own group is ended.
// With hidepid, /proc hides a process that is not dumpable. Outside the command's group, such a
// process may outlive the lock. So may its children, even if /proc shows them. So may another
// user's process in the group, if its parent has left the session.
//
// The witnesses can mislead:
//
//   - A sender that takes over 100 ms between the supervisor and the others counts as two senders.
//     Equal signals for the group within 200 ms may count as one.
//   - A signal for the supervisor and the command, as from a pattern that matches both, reaches the command twice.
//   - A signal for the supervisor and its children counts as one for all. So does one for the supervisor
//     within 2 s after the same signal for the witnesses.
//   - A witness is cat. Without that program, it is a mode of this one. Then a signal for each process of this
//     executable counts as one for all, and a SIGQUIT as one for the supervisor.
//
// If the watchdog stays paused for thousands of renewals, the supervisor ends the command.
//
// # At a terminal
//
// A command can read from the terminal, and ^C, ^Z, fg and bg work. In a script or a pipeline,
// the command starts in the background. It asks for the terminal by stopping, and keeps it until it ends.
//
// The supervisor has to guess why a process has stopped. It knows the common cases, but not all
// of these:
//
//   - Programs that do job control themselves, or catch or block its signals. Examples are su,
//     top, timeout, debuggers and interactive shells.
//   - Several locked commands in one job, side by side or nested.
//   - Processes that /proc hides: setuid programs, and those inside unshare --pid.
//   - A job whose shell has gone.
//
// Then a key may get lost, the job may stop, or the command may stall and keep its lock.
// The watchdog does not depend on the terminal. It works as above, with the same limits.
//
// Other limits:
//
//   - A pager in the same pipeline can stop the supervisor. After stty tostop, so can any other
//     process of the job that writes to the terminal.
//   - Go can swap a SIGTSTP and a SIGCONT that come within milliseconds. The command then stays
//     stopped, and may keep the lock. Send another SIGCONT.
//   - A SIGSTOP may be undone in the two seconds after the command has asked for the terminal.
//   - While the command has the terminal, a script misses ^\, and a ^C that the command catches.
//     A SIGTSTP that stops only a child of the command is undone.
//   - If the command has the terminal and dies of SIGINT, that counts as a ^C, whoever has sent it.
//     The script then gets SIGINT, too. Once the supervisor has got SIGINT or SIGTERM, no ^C counts.
//   - A ^C just as the command or the supervisor exits may not end the script. Press it again.
//   - A script of another user needs a second ^Z.
//   - If the supervisor is killed, a script does not get the terminal back.
//
// # Use
//
// The package has no goroutine that outlives Run, catches no signal (it is given
// them over Spec.Signals) and works on Linux only: elsewhere Run returns
// ErrUnsupported. With Spec.Adopt it changes one attribute of the process.
//
// A program that calls Run must hand its arguments to Hidden before anything
// else, because watchdog, gate and witness are modes of the same program:
//
//	if mode, ok := supervise.Hidden(os.Args); ok {
//		for _, sig := range mode.Ignore { // none for a gate; Ignore() would mean all
//			signal.Ignore(sig)
//		}
//		os.Exit(mode.Run(os.Stdin, os.Stdout, os.Stderr))
//	}
package supervise
