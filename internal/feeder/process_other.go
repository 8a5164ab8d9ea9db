//go:build !linux

package feeder

import "syscall"

func diesWithParent() *syscall.SysProcAttr { return nil }
