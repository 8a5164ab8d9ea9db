//go:build !linux

package syncwatch

import "errors"

func syncFileSystem(string) error { return errors.ErrUnsupported }
