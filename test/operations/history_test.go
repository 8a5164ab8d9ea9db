//go:build cyrus || sim

package operations

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
)

// fillHistory pushes everything out of the map's history, as the other users of a large site do within hours. A backend
// reserves and releases names, each of which makes two events.
func (s *site) fillHistory() {
	i := slices.IndexFunc(s.servers, s.inUse)
	if i < 0 {
		return
	}

	isBehind := func(n *server) bool { return n.stalled || !n.up() }
	s.reuseForgotten = s.reuseForgotten || s.hasReusedNames() && slices.ContainsFunc(s.servers, isBehind)

	const sessions, names = 64, 17_000 // the history keeps 32,768 events
	failures := make([]error, sessions)
	var running sync.WaitGroup
	for session := range sessions {
		running.Go(func() {
			failures[session] = s.reserveAndRelease(s.servers[i], fmt.Sprint("filler", session), names/sessions)
		})
	}
	running.Wait()

	if err := errors.Join(failures...); err != nil {
		s.note(fmt.Sprintf("the history is not full: %.200s", err))
	}
}

func (s *site) reserveAndRelease(n *server, prefix string, names int) error {
	conn, err := s.platform.dial(s.cluster.Addr(s.working(coordinators), "mupdate"))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer time.AfterFunc(finalLimit, func() { conn.Close() }).Stop()

	login := base64.StdEncoding.EncodeToString([]byte("\x00" + n.authname + "\x00" + n.password))
	commands := []string{fmt.Sprintf("AUTHENTICATE \"PLAIN\" %q", login)}
	for i := range names {
		name := fmt.Sprint(prefix, "-", i)
		commands = append(commands, fmt.Sprintf("RESERVE %q %q", name, n.Server+"!default"), fmt.Sprintf("DELETE %q", name))
	}

	responses := bufio.NewScanner(conn)
	for _, command := range commands {
		if _, err := io.WriteString(conn, "A "+command+"\r\n"); err != nil {
			return err
		}
		for responses.Scan() && !strings.HasPrefix(responses.Text(), "A ") {
			continue
		}
		if !strings.HasPrefix(responses.Text(), "A OK") {
			return fmt.Errorf("%.12s: %q", command, responses.Text())
		}
	}
	return nil
}
