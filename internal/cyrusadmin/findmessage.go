package cyrusadmin

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
)

const (
	maxUserFolders = 100_000
	maxCandidates  = 200 // in one folder
)

// Folders returns the folders that the user sees on this backend, as they write them.
func (s *UserSession) Folders(ctx context.Context) (folders []string, err error) {
	cmd := imapclient.NewCommand(`LIST "" **`) // see Client.List
	cmd.IdleTimeout = idleTimeout

	err = s.c.conn.Stream(ctx, cmd, func(r *imapclient.Response) error {
		line, err := io.ReadAll(io.LimitReader(r, maxListLine))
		attributes, name, ok := imapclient.ParseList(line, "LIST")
		if ok && !slices.ContainsFunc(attributes, marksPlaceholder) {
			folders = append(folders, string(name))
		}
		if len(folders) > maxUserFolders {
			return fmt.Errorf("the user has more than %d folders", maxUserFolders)
		}
		return err
	})
	return folders, err
}

func marksPlaceholder(attribute string) bool {
	return strings.EqualFold(attribute, `\Noselect`) || strings.EqualFold(attribute, `\NonExistent`)
}

// Candidate is a message whose Message-ID contains a text.
type Candidate struct {
	UID       uint32
	Arrived   time.Time
	Deleted   bool
	MessageID string // the unfolded value of the field
}

// SearchMessageID returns the newest messages of a folder whose Message-ID contains an ASCII text. It changes no flag,
// not even \Recent (RFC 3501 section 6.3.2). Cyrus has this field in its cache, and opens no message file.
func (s *UserSession) SearchMessageID(ctx context.Context, folder, text string) (found []Candidate, err error) {
	if _, err := s.run(ctx, "EXAMINE "+imapwire.Astring(folder)); err != nil {
		return nil, err
	}

	lines, err := s.run(ctx, "UID SEARCH HEADER Message-ID "+imapwire.Quote(text))
	var uids []string
	for _, line := range lines {
		if rest, ok := strings.CutPrefix(line, "* SEARCH "); ok {
			uids = strings.Fields(rest)
		}
	}
	if err != nil || len(uids) == 0 {
		return nil, err
	}

	uids = uids[max(0, len(uids)-maxCandidates):]
	lines, err = s.run(ctx, "UID FETCH "+strings.Join(uids, ",")+" (FLAGS INTERNALDATE BODY.PEEK[HEADER.FIELDS (Message-ID)])")
	for _, line := range lines {
		if c, ok := parseCandidate(line); ok {
			found = append(found, c)
		}
	}
	return found, err
}

// run allows a command the time that a large folder needs.
func (s *UserSession) run(ctx context.Context, command string) (lines []string, err error) {
	var refused *imapclient.StatusError
	err = s.c.conn.Pipeline(ctx, slices.Values([]string{command}), idleTimeout, func(_ int, untagged []string, refusal *imapclient.StatusError) error {
		lines, refused = untagged, refusal
		return nil
	})
	if refused != nil {
		return nil, refused
	}
	return lines, err
}

// Cyrus: index.c, index_fetchreply, sends the items in this order.
var fetchedCandidate = regexp.MustCompile(`^\* \d+ FETCH \(FLAGS \(([^)]*)\) UID (\d+) .*?INTERNALDATE "([^"]*)".*\n[^:]*:((?:.*\n[ \t])*.*)`)

func parseCandidate(line string) (Candidate, bool) {
	m := fetchedCandidate.FindStringSubmatch(line)
	if m == nil {
		return Candidate{}, false
	}

	uid, err := strconv.ParseUint(m[2], 10, 32)
	arrived, _ := time.Parse("_2-Jan-2006 15:04:05 -0700", m[3]) // the message is there, whatever its date
	return Candidate{UID: uint32(uid), Arrived: arrived, Deleted: slices.Contains(strings.Fields(m[1]), `\Deleted`),
		MessageID: strings.ReplaceAll(m[4], "\r\n", "")}, err == nil
}
