package reconcile

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// maxCopies limits names times servers in one request.
	maxCopies = 200
)

// CopiesRequest asks each of Servers about each of Names.
type CopiesRequest struct {
	Names   []string `json:"names"`
	Servers []string `json:"servers"`
}

// Copy is what one backend has under a name.
type Copy struct {
	Name        string    `json:"name"`
	Server      string    `json:"server"`
	Exists      bool      `json:"exists"`
	Messages    int       `json:"messages"`
	LastArrival time.Time `json:"last_arrival,omitzero"`
	Error       string    `json:"error,omitempty"` // the backend could not be asked
}

// Summary describes a copy in one line.
func (c Copy) Summary() string {
	at := c.Name + " at " + c.Server
	switch {
	case c.Error != "":
		return at + ": unknown: " + c.Error
	case !c.Exists:
		return at + ": does not exist"
	case c.Messages == 0:
		return at + ": 0 messages"
	}
	return fmt.Sprintf("%s: %s, last arrival %s", at, admin.Count(c.Messages, "message"), c.LastArrival.Local().Format(time.DateTime))
}

func (s *Service) copies(ctx context.Context, req CopiesRequest) ([]Copy, error) {
	if err := s.unable(); errors.Is(err, cyrusadmin.ErrNoIdentity) {
		return nil, outcome.Refuse("%v", err)
	}
	if n := len(req.Names) * len(req.Servers); n > maxCopies {
		return nil, outcome.Refuse("%d copies were asked for: at most %d are allowed", n, maxCopies)
	}
	list := make([]Copy, len(req.Names)*len(req.Servers))
	var wg sync.WaitGroup
	for j, server := range req.Servers {
		wg.Go(func() {
			client, dialErr := s.dial(ctx, mbox.Server(server))
			if dialErr == nil {
				defer client.Close()
			}
			for i, name := range req.Names {
				c, err := Copy{Name: name, Server: server}, dialErr
				if err == nil {
					err = c.read(ctx, client, func(string) {})
				}
				if err != nil {
					c.Error = err.Error()
				}
				list[i*len(req.Servers)+j] = c
			}
		})
	}
	wg.Wait()
	return list, nil
}

// read fills c in, and calls each with the GUID of every message.
func (c *Copy) read(ctx context.Context, client *cyrusadmin.Client, each func(guid string)) error {
	_, err := client.Messages(ctx, mbox.Name(c.Name), func(m cyrusadmin.Message) {
		if c.Messages++; m.Arrived.After(c.LastArrival) {
			c.LastArrival = m.Arrived
		}
		each(m.GUID)
	})
	if c.Exists = err == nil; errors.Is(err, cyrusadmin.ErrNoMailbox) {
		return nil
	}
	return err
}
