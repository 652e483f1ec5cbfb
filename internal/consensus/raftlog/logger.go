package raftlog

import (
	"fmt"
	"log/slog"
	"strings"

	"go.etcd.io/raft/v3"
)

// raftLogger gives raft's messages to the member's logger. What raft calls
// fatal becomes a panic of the loop, which ends the member and not the process.
type raftLogger struct{ to *slog.Logger }

// NewLogger returns a logger for raft that writes to a member's log.
func NewLogger(to *slog.Logger) raft.Logger { return raftLogger{to} }

func (l raftLogger) Debug(v ...any) { l.to.Debug(fmt.Sprint(v...)) }

func (l raftLogger) Debugf(format string, v ...any) { l.to.Debug(fmt.Sprintf(format, v...)) }

func (l raftLogger) Info(v ...any) { l.to.Debug(fmt.Sprint(v...)) }

func (l raftLogger) Infof(format string, v ...any) { l.to.Debug(fmt.Sprintf(format, v...)) }

func (l raftLogger) Warning(v ...any) { l.to.Warn(fmt.Sprint(v...)) }

// Warningf logs two warnings at debug level. A healthy member causes them after a restart,
// if it is due to campaign before it has applied its log.
func (l raftLogger) Warningf(format string, v ...any) {
	if strings.Contains(format, "is unpromotable and can not campaign") || strings.Contains(format, "pending configuration changes") ||
		strings.Contains(format, "quorum is not active") { // package peers warns if that lasts
		l.Debugf(format, v...)
		return
	}
	l.to.Warn(fmt.Sprintf(format, v...))
}

func (l raftLogger) Error(v ...any) { l.to.Error(fmt.Sprint(v...)) }

func (l raftLogger) Errorf(format string, v ...any) { l.to.Error(fmt.Sprintf(format, v...)) }

func (l raftLogger) Fatal(v ...any) { panic(fmt.Sprint(v...)) }

func (l raftLogger) Fatalf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }

func (l raftLogger) Panic(v ...any) { panic(fmt.Sprint(v...)) }

func (l raftLogger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
