// Command raftlock runs commands under a distributed lock, inspects locks and jobs,
// and operates a lock cluster.
//
//	raftlock demo                    show a cluster of three members at work
//	raftlock lock NAME -- COMMAND    run a command while holding a lock
//	raftlock status --cluster        check the health of a cluster
//	raftlock help                    list all commands
//
// The commands lock, once and cron require Linux. [docs/reference/command.md] lists
// the commands, and `raftlock help COMMAND` shows the flags and exit codes of each.
//
// [docs/reference/command.md]: https://github.com/raftlock/raftlock/blob/main/docs/reference/command.md
package main
