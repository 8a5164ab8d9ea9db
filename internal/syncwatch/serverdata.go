package syncwatch

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"murder/internal/cyrushost"
	"murder/internal/hostcall"
	"murder/internal/serverdata"
)

func (c cyrus) store() (serverdata.Store, error) {
	conf, err := c.config()
	if err != nil {
		return serverdata.Store{}, err
	}
	imapdConf, _, err := c.files()
	tools := cyrushost.Tools{Dir: cyrushost.Find("cyr_deny", commandLine(int(c))[0]), ImapdConf: imapdConf}
	return serverdata.Store{Tools: tools, Option: conf.Option}, err
}

func (c cyrus) handleServerData(h hostcall.Handlers, log *slog.Logger) {
	serverdata.Read.Handle(h, func(ctx context.Context, q serverdata.Query) (serverdata.Snapshot, error) {
		s, err := c.store()
		if err != nil {
			return serverdata.Snapshot{}, err
		}
		return s.Read(ctx, q), nil
	})
	serverdata.Write.Handle(h, func(ctx context.Context, u serverdata.Update) (struct{}, error) {
		s, err := c.store()
		if err == nil {
			err = s.Write(ctx, u, log)
		}
		return struct{}{}, err
	})
}

// LinkDirs creates the links PREFIX0 to PREFIX2 to the directories that the service writes to. They depend on imapd.conf,
// and the unit's ReadWritePaths, which cannot have variables, follows links.
func LinkDirs(pid int, prefix string) error {
	s, err := cyrus(pid).store()
	for try := 0; err != nil && pid > 0 && try < 50; try++ { // systemd may not have executed the master yet
		time.Sleep(200 * time.Millisecond)
		s, err = cyrus(pid).store()
	}
	if err != nil {
		return err
	}

	for i, dir := range s.Dirs() {
		if err := os.Symlink(dir, fmt.Sprint(prefix, i)); err != nil {
			return err
		}
	}
	return nil
}
