package admin

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// ListNearQuota is served by package nearquota.
var ListNearQuota = Endpoint[None, NearQuota]{Method: "GET", Path: "/v1/quota/near", Access: AccessRead,
	Summary: "List the [users near their quota](../guides/console.md#users-near-their-quota). Repeat it while a backend is `running`."}

// NearQuotaPercent is the usage from which a quota counts as nearly full.
const NearQuotaPercent = 90

// NearQuota lists the users whose storage quota is nearly full.
type NearQuota struct {
	Users    []InboxQuota `json:"users"` // the fullest first
	Count    int          `json:"count"` // also those that Users omits
	Backends []QuotaScan  `json:"backends"`
}

// InboxQuota is a storage quota whose Root is the internal name of an inbox.
type InboxQuota struct {
	UserQuota
	Server string `json:"server"`
}

// QuotaScan says how current a backend's part of a NearQuota is.
type QuotaScan struct {
	Server   string    `json:"server"`
	Finished time.Time `json:"finished,omitzero"` // when all its users were last read
	Running  bool      `json:"running,omitempty"`
	Error    string    `json:"error,omitempty"`
}

// Percent rounds down, so that 100 means full. A limit of 0 is always full.
func (q UserQuota) Percent() int {
	if q.Limit <= 0 {
		return 100
	}
	return int(float64(q.Used) * 100 / float64(q.Limit))
}

// NearlyFull is also true of a quota that is exceeded.
func (q UserQuota) NearlyFull() bool { return q.Percent() >= NearQuotaPercent }

// Usage is for people: "2 KiB of 2 GiB".
func (q UserQuota) Usage() string {
	unit := strings.ToLower(q.Resource)
	switch q.Resource { // RFC 9208 section 5; Cyrus: quota_db.c, quota_names
	case "STORAGE":
		return KiB(q.Used) + " of " + KiB(q.Limit)
	case "ANNOTATION-STORAGE", "X-ANNOTATION-STORAGE":
		return KiB(q.Used) + " of " + KiB(q.Limit) + " for annotations"
	case "MESSAGE":
		unit = "messages"
	case "MAILBOX", "X-NUM-FOLDERS":
		unit = "folders"
	}
	return fmt.Sprintf("%s of %s %s", Number(int(q.Used)), Number(int(q.Limit)), unit)
}

// KiB writes a size in the largest binary unit that fits.
func KiB(kib int64) string {
	const units = "KMGT"
	size, unit := float64(kib), 0
	for size >= 1024 && unit < len(units)-1 {
		size, unit = size/1024, unit+1
	}
	return strconv.FormatFloat(math.Round(size*100)/100, 'f', -1, 64) + " " + units[unit:unit+1] + "iB"
}
