package feeder

import "syscall"

// diesWithParent keeps a lane from outliving the lock on the log. Go ends a thread only if a goroutine has locked it.
func diesWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
