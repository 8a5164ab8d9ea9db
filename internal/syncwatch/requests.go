package syncwatch

import (
	"log/slog"

	"murder/internal/cyrusconf/profile"
	"murder/internal/hostcall"
)

// handlers lists all that the agent can request. The agent is less trusted than Cyrus's user: no request names a path or a program.
func (c cyrus) handlers(log *slog.Logger) hostcall.Handlers {
	h := hostcall.Handlers{}
	c.handleServerData(h, log)
	hostcall.Disks.Handle(h, (&disks{cyrus: c}).serve)
	hostcall.Limits.Handle(h, (&limits{cyrus: c}).serve)
	profile.Read.Handle(h, c.serveProfile)
	return h
}
