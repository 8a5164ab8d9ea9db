package syncwatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"murder/internal/atomicfile"
	"murder/internal/cyrushost"
	"murder/internal/sleep"
)

// Cyrus finds a user's events, contacts and Sieve scripts through a DAV database, which it commits before the mailbox's index
// (mailbox.c, mailbox_commit). After a crash in between, the database names a UID that the mailbox lacks: the stored version is
// unreadable, and the next resource takes its place. So the databases that were in use at a crash are rebuilt from the indexes.

const (
	// runningFile, in configdirectory, has the start time of a master that has not stopped normally. Its own time is when that last ran.
	runningFile = "murder-running"
	touchEvery  = time.Minute
	// maxCommit is how long before that time an unfinished commit can have begun.
	maxCommit    = time.Minute
	startPoll    = 100 * time.Millisecond
	rebuildLimit = 10 * time.Minute
)

// davPatterns match the databases by the inbox's unique ID, and by name as before 3.6 (mboxname.c, mboxname_conf_getpath).
var davPatterns = []string{"user/uuid/*/*/*/dav.db", "user/*/*.dav", "domain/*/*/user/*/*.dav"}

// RepairDAV repairs the DAV databases if the previous master has crashed, and then keeps runningFile current until ctx ends.
func RepairDAV(ctx context.Context, pid int, log *slog.Logger) {
	c := cyrus(pid)
	conf, err := c.config()
	for ; err != nil || !catchesHangup(pid); conf, err = c.config() { // the jobs of START recover mailboxes.db
		if !sleep.For(ctx, startPoll) {
			return
		}
	}

	dir, started := conf.Option("configdirectory"), fmt.Sprintln(startTime(pid).UnixMilli())
	file := filepath.Join(dir, runningFile)
	if last, crashed := lastRun(file, started); crashed {
		c.rebuildDAV(ctx, dir, changedDAV(os.DirFS(dir), last.Add(-maxCommit)), log)
	}
	if ctx.Err() != nil || !c.runs() { // the next start repeats the repair
		return
	}

	for running := true; running; running = sleep.For(ctx, touchEvery) {
		_, err := atomicfile.Write(file, 0o600, func(w io.Writer) error { _, err := io.WriteString(w, started); return err })
		if err != nil {
			log.Warn("cannot record that Cyrus runs, so calendars may not be repaired after a crash", "err", err)
		}
	}
	if c.runs() { // systemd stops this service before a master that still runs
		_ = os.Remove(file) // otherwise the next start rebuilds a few databases needlessly
	}
}

func (c cyrus) runs() bool {
	_, _, err := c.files()
	return err == nil
}

// lastRun returns when a master other than the one with that start time was last known to run.
func lastRun(file, started string) (last time.Time, crashed bool) {
	info, err := os.Stat(file)
	if err != nil {
		return time.Time{}, false
	}
	text, _ := os.ReadFile(file) // an unreadable one counts as a crash
	return info.ModTime(), string(text) != started
}

// changedDAV returns the databases that were written since a time, the latest first.
func changedDAV(dir fs.FS, since time.Time) (files []string) {
	written := map[string]time.Time{}
	for _, pattern := range davPatterns {
		matches, _ := fs.Glob(dir, pattern) // the patterns are valid
		for _, file := range matches {
			if info, err := fs.Stat(dir, file); err == nil && !info.ModTime().Before(since) {
				files, written[file] = append(files, file), info.ModTime()
			}
		}
	}
	slices.SortFunc(files, func(a, b string) int { return written[b].Compare(written[a]) })
	return files
}

func (c cyrus) rebuildDAV(ctx context.Context, dir string, files []string, log *slog.Logger) {
	imapdConf, _, err := c.files()
	if err != nil || len(files) == 0 {
		return
	}
	tools := cyrushost.Tools{Dir: cyrushost.Find("dav_reconstruct", commandLine(int(c))[0]), ImapdConf: imapdConf}
	if tools.Dir == "" {
		log.Warn("cannot repair Sieve scripts after Cyrus's crash: install dav_reconstruct, which Debian has in cyrus-caldav")
		return
	}

	for _, file := range files {
		user, err := rebuildOne(ctx, tools, dir, file)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			log.Warn("cannot rebuild a DAV database after Cyrus's crash: run dav_reconstruct for its user", "file", file, "err", err)
		default:
			log.Info("ran dav_reconstruct after Cyrus's crash", "user", user)
		}
	}
}

func rebuildOne(ctx context.Context, tools cyrushost.Tools, dir, file string) (user string, err error) {
	ctx, cancel := context.WithTimeout(ctx, rebuildLimit)
	defer cancel()

	user, named := userInName(file)
	if named { // if mailboxes.db has lost the user, the new database would be empty
		_, err = cyrushost.Run(ctx, "", tools.Args("mbpath", "-s", "-u", "--", user)...)
	} else {
		user, err = ownerOf(ctx, tools, filepath.Join(dir, path.Dir(file)))
	}
	if err == nil {
		_, err = cyrushost.Run(ctx, "", tools.Args("dav_reconstruct", "--", user)...)
	}
	return user, err
}

// userInName returns the user of a database that is stored by name.
func userInName(file string) (user string, named bool) {
	user, named = strings.CutSuffix(path.Base(file), ".dav")
	if parts := strings.Split(file, "/"); parts[0] == "domain" {
		user += "@" + parts[2]
	}
	return user, named
}

// ownerOf returns the user of a directory that is named by the inbox's unique ID.
func ownerOf(ctx context.Context, tools cyrushost.Tools, dir string) (string, error) {
	out, err := cyrushost.Run(ctx, "", tools.Args("mbpath", "-j", "-p", dir)...)
	if err != nil {
		return "", err
	}

	var inbox struct {
		Name struct {
			User    string `json:"userid"`
			Deleted int64  `json:"isdeleted"`
		} `json:"mbname"`
	}
	if json.Unmarshal([]byte(out), &inbox) != nil || inbox.Name.User == "" || inbox.Name.Deleted != 0 {
		return "", errors.New("mbpath finds no user for it; that is normal if the user was deleted")
	}
	return inbox.Name.User, nil
}
