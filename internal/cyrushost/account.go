package cyrushost

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
)

// Account is the identity of Cyrus's processes. Only root can use it.
type Account struct {
	Name       string
	credential syscall.Credential
}

// LookupAccount returns a user with these groups, and all that it is a member of (lib/util.c, become_cyrus). It runs id
// and getent, because package os/user ignores NSS without cgo.
func LookupAccount(ctx context.Context, name string, groups ...string) (Account, error) {
	const script = `id -u -- "$0"; for group; do getent group -- "$group" | cut -d: -f3; done; id -G -- "$0"`
	out, err := Run(ctx, "", append([]string{"/bin/sh", "-ec", script, name}, groups...)...)

	var ids []uint32
	for word := range strings.FieldsSeq(out) {
		id, parseErr := strconv.ParseUint(word, 10, 32)
		ids, err = append(ids, uint32(id)), errors.Join(err, parseErr)
	}
	if err != nil || len(ids) < 2 {
		return Account{}, fmt.Errorf("cannot look up Cyrus's user %q (%s): set cyrus_user in imapd.conf", name, lastLines(out))
	}
	return Account{name, syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[1:]}}, nil
}

// Run returns what a program prints when this account runs it.
func (a Account) Run(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: &a.credential}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// Access is a permission, as test(1) and chmod(1) spell it.
type Access string

const (
	Read    Access = "r"
	Write   Access = "w"
	Execute Access = "x"
)

// Can lets the kernel decide, so that ACLs and read-only mounts count too.
func (a Account) Can(ctx context.Context, access Access, path string) bool {
	_, err := a.Run(ctx, "/bin/sh", "-c", `test "$0" "$1"`, "-"+string(access), path)
	return err == nil
}
