package cyrusadmin

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strconv"
	"time"

	"murder/internal/mbox"
)

// Stamp is a hash of the folder's state. It ignores the times that Cyrus updates when a client only reads (index.c,
// index_unlock; pop3d.c, expunge_deleted).
func (f Folder) Stamp() string {
	f.rest = withNumber(withNumber(f.rest, " RECENTTIME ", 0), " POP3_LAST_LOGIN ", 0)
	return fmt.Sprintf("%.16x", sha256.Sum256(f.appendTo(nil, nil)))
}

// Date is the message's INTERNALDATE.
func (r Record) Date() time.Time { return r.time(" INTERNALDATE ") }

func (r Record) time(key string) time.Time {
	_, after, _ := bytes.Cut(r.rest, []byte(key))
	digits, _, _ := bytes.Cut(after, []byte(" "))
	seconds, _ := strconv.ParseInt(string(digits), 10, 64) // Cyrus always writes one
	return time.Unix(seconds, 0).UTC()
}

// ServerAnnotations returns all users' private annotations of the server.
func (c *Client) ServerAnnotations(ctx context.Context) (map[mbox.UserID][]Annotation, error) {
	all := map[mbox.UserID][]Annotation{}
	return all, c.eachServerAnnotation(ctx, func(a Annotation) {
		all[mbox.UserID(a.UserID)] = append(all[mbox.UserID(a.UserID)], a)
	})
}
