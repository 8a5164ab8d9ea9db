package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/users/userstatus"
	"murder/internal/auth"
	"murder/internal/auth/oidc"
	"murder/internal/config"
)

// nobodyToAsk is a user whom no source knows: that it says so shows that it can be asked.
const nobodyToAsk = "murder-config-check"

// checked is a source that finds mistakes which let nobody in, although it answers.
type checked interface {
	Check(ctx context.Context) error
}

// warner is a source that can list the users and groups that it refuses although they exist.
type warner interface {
	Warnings(ctx context.Context) []string
}

// askSources asks each remote source of users once, as a frontend with this configuration would.
func askSources(ctx context.Context, c *config.Config, w io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	d := &daemon{cfg: c, log: slog.New(slog.DiscardHandler), reg: prometheus.NewRegistry(), users: &users{remotes: map[string]remote{}}}
	answers := map[string]error{}
	for _, name := range slices.Concat(c.Users.AppSources(), c.Users.Sources()) {
		if !strings.Contains(name, ".") {
			continue // on this machine, or asked with a password only
		}
		source, err := d.openSource(name)
		if known, ok := source.(auth.AccountSource); ok && err == nil {
			if _, err = known.Lookup(ctx, nobodyToAsk, auth.Conn{Protocol: "imap"}); errors.Is(err, auth.ErrUnknownUser) {
				err = nil
			}
		}
		if source, ok := d.users.remotes[name].(checked); ok && err == nil {
			err = source.Check(ctx)
		}
		answers[name] = err
	}
	d.openIssuers()
	if issuers, ok := d.users.remotes["oidc"].(*oidc.Issuers); ok {
		maps.Copy(answers, issuers.Ask(ctx))
	}
	var silent []string
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		text := "answers"
		if err := answers[name]; err != nil {
			silent, text = append(silent, name), userstatus.Reason(err)
		}
		if _, err := fmt.Fprintf(w, "users.%s: %s\n", name, text); err != nil {
			return err
		}
		if source, ok := d.users.remotes[name].(warner); ok && answers[name] == nil {
			for _, warning := range source.Warnings(ctx) {
				if _, err := fmt.Fprintf(w, "users.%s: warning: %s\n", name, warning); err != nil {
					return err
				}
			}
		}
	}
	d.certs.Recheck(time.Now())
	for _, e := range d.certs.List() {
		if e.Soon() {
			if _, err := fmt.Fprintf(w, "%s: warning: %s: %v\n", e.Use, e.Name, e.Expiry); err != nil {
				return err
			}
		}
	}
	if len(silent) > 0 {
		return fmt.Errorf("users of %s cannot log in now", strings.Join(silent, ", "))
	}
	return nil
}
