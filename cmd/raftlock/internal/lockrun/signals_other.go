//go:build !unix

package lockrun

import (
	"os"
	"syscall"
)

func endings() []os.Signal { return []os.Signal{os.Interrupt, syscall.SIGTERM} }

func userSignals() []os.Signal { return nil }

func passedOn() []os.Signal { return nil }

func letCommandAskForTerminal() {}

func ofChildren() []os.Signal { return nil }

func ofContinue() []os.Signal { return nil }

func ofWindow() []os.Signal { return nil }

func flushSignals() {}

func interruptJob() {}
