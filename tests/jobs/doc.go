// Package jobs tests many scheduled jobs with Join and a secret, over real sockets and disks.
package jobs
