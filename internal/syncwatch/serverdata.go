package syncwatch

import (
	"context"
	"log/slog"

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
	serverdata.Read.Handle(h, func(ctx context.Context, _ struct{}) (serverdata.Snapshot, error) {
		s, err := c.store()
		if err != nil {
			return serverdata.Snapshot{}, err
		}
		return s.Read(ctx), nil
	})
	serverdata.Write.Handle(h, func(ctx context.Context, u serverdata.Update) (struct{}, error) {
		s, err := c.store()
		if err == nil {
			err = s.Write(ctx, u, log)
		}
		return struct{}{}, err
	})
}
