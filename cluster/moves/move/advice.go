package move

import (
	"errors"

	"murder/cluster/backends"
	"murder/fsm"
)

// retryFlags are the flags without which the retry of a failed move would fail again.
type retryFlags uint8

const (
	flagDiscardCopy retryFlags = 1 << iota
	flagSyncLogCleared
)

// needsFlag is an error that asks for a flag. The move's next command then has it.
type needsFlag struct {
	error
	flag retryFlags
}

func (e needsFlag) Unwrap() error { return e.error }

// flagsAfter returns the flags for the retry of an attempt that has ended with err. It never includes --force.
func (p progress) flagsAfter(err error) retryFlags {
	asked, ok := errors.AsType[needsFlag](err)
	if ok && p.Discard { // a retry without the flag would withdraw it
		return asked.flag | flagDiscardCopy
	}
	return asked.flag
}

func retryCommand(id fsm.ItemID, flags retryFlags) string {
	command := "murderctl move retry " + backends.MoveID(id)
	if flags&flagDiscardCopy != 0 {
		command += " --discard-copy"
	}
	if flags&flagSyncLogCleared != 0 {
		command += " --sync-log-cleared"
	}
	return command
}
