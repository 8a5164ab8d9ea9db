package syncwatch

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"murder/internal/atomicfile"
	"murder/internal/cyrusconf/merge"
	"murder/internal/cyrusconf/profile"
)

// PublishOptions keeps the profile of a master's configuration at profile.Path, until ctx ends. It follows the files,
// which each new Cyrus process reads. It does nothing unless the directory exists.
func PublishOptions(ctx context.Context, pid int, log *slog.Logger) {
	if _, err := os.Stat(filepath.Dir(profile.Path)); err != nil {
		return
	}

	var published profile.Profile
	for {
		if args := commandLine(pid); strings.HasSuffix(args[0], "master") { // systemd may not have executed it yet
			published = publish(args, published, log)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(checkEvery):
		}
	}
}

func (c cyrus) serveProfile(context.Context, struct{}) (profile.Profile, error) {
	conf, err := c.config()
	if err != nil {
		return profile.Profile{}, err
	}
	hostname, _ := os.Hostname() // only a default for servername
	return profile.Of(conf, hostname), nil
}

// publish writes the profile if it has changed, and returns what the file has.
func publish(args []string, published profile.Profile, log *slog.Logger) profile.Profile {
	current := profile.Profile{Unreadable: true}
	conf, err := merge.Read(flagValue(args, "-C", "/etc/imapd.conf"), confPath(args))
	if err == nil {
		hostname, _ := os.Hostname() // only a default for servername
		current = profile.Of(conf, hostname)
	}
	if reflect.DeepEqual(current, published) {
		return published
	}
	if err != nil {
		log.Warn("cannot read Cyrus's configuration, so its options are not compared", "err", err)
	}

	_, err = atomicfile.Write(profile.Path, 0o644, func(w io.Writer) error { return json.NewEncoder(w).Encode(current) })
	if err != nil {
		log.Warn("cannot publish Cyrus's options for the agent", "err", err)
		return published
	}
	return current
}
