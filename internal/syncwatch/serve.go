package syncwatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/user"
	"strconv"
	"strings"

	"murder/internal/cyrusconf/merge"
	"murder/internal/hostcall"
)

// cyrus is the server on this host: the process ID of its master.
type cyrus int

// files returns the paths of imapd.conf and cyrus.conf.
func (c cyrus) files() (imapdConf, cyrusConf string, err error) {
	args := commandLine(int(c))
	if !strings.HasSuffix(args[0], "master") {
		return "", "", errors.New("Cyrus's master is not running")
	}
	return flagValue(args, "-C", "/etc/imapd.conf"), confPath(args), nil
}

// config reads the current configuration.
func (c cyrus) config() (*merge.Server, error) {
	imapdConf, cyrusConf, err := c.files()
	if err != nil {
		return nil, err
	}
	return merge.Read(imapdConf, cyrusConf)
}

// Serve handles requests about the master with that process ID, until ctx ends. Only root and the agent's account, a name or
// a number, may connect.
func Serve(ctx context.Context, pid int, socket, agent string, log *slog.Logger) error {
	if account, err := user.Lookup(agent); err == nil {
		agent = account.Uid
	}
	uids := []uint32{0}
	if uid, err := strconv.ParseUint(agent, 10, 32); err == nil {
		uids = append(uids, uint32(uid))
	} else {
		log.Warn("the agent's account does not exist, so only root may connect: set --agent-user", "account", agent)
	}

	ln, err := hostcall.Listen(socket, uids, log)
	if err != nil {
		return fmt.Errorf("creating the socket for the agent: %w", err)
	}
	return cyrus(pid).handlers(log).Serve(ctx, ln, log)
}
