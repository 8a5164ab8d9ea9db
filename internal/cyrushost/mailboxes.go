package cyrushost

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"murder/internal/mbox"
)

// Mailboxes lists the mailboxes that are stored on this host. Cyrus need not be running.
func (t Tools) Mailboxes(ctx context.Context) ([]mbox.Name, error) {
	args := t.Args("ctl_mboxlist", "-d")
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	dump, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	names, parseErr := parseDump(bufio.NewReader(dump))
	_, _ = io.Copy(io.Discard, dump) // Wait reports a failure
	if err := cmp.Or(cmd.Wait(), parseErr); err != nil {
		return nil, fmt.Errorf("listing this host's mailboxes with %s: %w: %s", strings.Join(args, " "), err, lastLines(stderr.String()))
	}
	return names, nil
}

// parseDump omits tombstones, and remote and intermediate mailboxes. The dump is JSON from Cyrus 3.6 on (ctl_mboxlist.c, dump_cb).
func parseDump(r *bufio.Reader) ([]mbox.Name, error) {
	start, _ := r.Peek(2) // an empty dump has no lines
	if string(start) == "{\n" {
		return parseJSONDump(json.NewDecoder(r))
	}

	const notStored = 1<<0 | 1<<4 | 1<<8 // MBTYPE_REMOTE, _DELETED and _INTERMEDIATE in Cyrus 3.2's mboxlist.h
	var names []mbox.Name
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 16<<20) // a line has the whole ACL
	for lines.Scan() {
		name, rest, _ := strings.Cut(lines.Text(), "\t")
		var kind int
		if _, err := fmt.Sscan(rest, &kind); err != nil {
			return nil, fmt.Errorf("unexpected line %.80q", lines.Text())
		}
		if kind&notStored == 0 {
			names = append(names, mbox.Name(strings.Clone(name)))
		}
	}
	return names, lines.Err()
}

func parseJSONDump(d *json.Decoder) (names []mbox.Name, err error) {
	if _, err := d.Token(); err != nil {
		return nil, err
	}
	for d.More() {
		name, err := d.Token()
		if err != nil {
			return nil, err
		}
		var entry struct {
			Type string `json:"mbtype"`
		}
		if err := d.Decode(&entry); err != nil {
			return nil, err
		}
		if !strings.ContainsAny(entry.Type, "rdi") { // mboxlist.c, mboxlist_mbtype_to_string
			names = append(names, mbox.Name(fmt.Sprint(name)))
		}
	}
	_, err = d.Token()
	return names, err
}
