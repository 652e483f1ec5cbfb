//go:build !linux

package e2e

func bootNow() bootTime { panic("only Linux has a clock that processes share") }
