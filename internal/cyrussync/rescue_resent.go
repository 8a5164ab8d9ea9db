package cyrussync

import (
	"context"
	"crypto/sha256"
	"io"
	"regexp"
	"slices"

	"murder/internal/cyrusadmin"
)

// If a backend dies before the MTA has its reply, the MTA sends the message again, and the successor stores it. The copies have
// different GUIDs, because each delivery adds trace fields. A Rescue skips the first copy if all other bytes are equal.

const (
	// traceSlack is by how many bytes the sizes of two such copies may differ.
	traceSlack = 512
	// maxTrace limits the length of the trace fields.
	maxTrace = 4096
	// maxArrivals limits the memory for one root. Any more messages are not compared.
	maxArrivals = 100_000
)

// deliveryTrace matches what the last delivery has put before a message: Cyrus's fields (lmtpengine.c, savemsg; X-Sieve is from
// lmtpd.c, service_init), and then a frontend's. Its group is the envelope sender. The MTA's own Received field is not part of it,
// so its queue ID tells two submissions of one text apart.
var deliveryTrace = regexp.MustCompile(`^(Return-Path: .*\r\n)` +
	`Received: from .*\r\n(?:\t.*\r\n)?\t by .* with LMTP.*\r\n(?:\t.*\r\n)+` +
	`(?:X-Cyrus-Session-Id: .*\r\n)?(?:X-Sieve: .*\r\n)?` +
	`(?:Received: from .*\r\n\tby \S+ with LMTPS?A? id [A-Z2-7]{16};\r\n\t.*\r\n)?`)

// fingerprint is equal for two deliveries of one message.
type fingerprint [sha256.Size]byte

// fingerprintOf reads a whole file. delivered is false if it did not arrive by LMTP.
//
// A frontend adds the same Message-ID and Date in each attempt, if they are missing. Those that Cyrus adds differ.
func fingerprintOf(file io.Reader) (sum fingerprint, delivered bool, err error) {
	head, err := io.ReadAll(io.LimitReader(file, maxTrace))
	if err != nil {
		return sum, false, err
	}

	hash, trace := sha256.New(), deliveryTrace.FindSubmatch(head)
	if trace != nil {
		hash.Write(trace[1])
		hash.Write(head[len(trace[0]):])
	}
	_, err = io.Copy(hash, file)
	return fingerprint(hash.Sum(nil)), trace != nil && err == nil, err
}

// arrivals are the messages that a root has got at the target since the failover. Each is read at most once, and only if a late
// message has about its size.
type arrivals struct {
	firstUID map[string]uint32    // by the folder's unique ID
	unread   map[uint32][]arrival // by sizeClass; a class that has been read stays, without messages
	count    int
	read     map[fingerprint]bool
}

type arrival struct {
	folderID, guid string
	uid            uint32
}

func newArrivals() arrivals {
	return arrivals{firstUID: map[string]uint32{}, unread: map[uint32][]arrival{}, read: map[fingerprint]bool{}}
}

func sizeClass(record cyrusadmin.Record) uint32 { return 1 + record.Size/traceSlack }

// noteArrival is called for the target's messages, in the order of their UIDs.
func (r *rescue) noteArrival(home cyrusadmin.Folder, record cyrusadmin.Record, counts bool) {
	a := &r.arrivals
	if record.UID <= r.had[home.UniqueID].uid {
		return
	}
	if a.firstUID[home.UniqueID] == 0 {
		a.firstUID[home.UniqueID] = record.UID
	}

	// A deleted folder may be an earlier owner's.
	if counts && home.IsMail() && !r.Target.Namespace().IsDeleted(home.Name) && a.count < maxArrivals {
		class := sizeClass(record)
		a.unread[class] = append(a.unread[class], arrival{home.UniqueID, record.GUID, record.UID})
		a.count++
	}
}

// inGap reports whether the target has no message with a late one's UID, and never will. Otherwise Delete would keep the
// source's folder until the target has that very file. That happens if the source was restored from a backup.
func (r *rescue) inGap(f cyrusadmin.Folder, uid uint32) bool {
	home, isThere := r.homeByID[f.UniqueID]
	first := r.arrivals.firstUID[f.UniqueID]
	return !isThere || uid <= home.LastUID && (first == 0 || uid < first)
}

// takeSimilar moves the unread messages of about a record's size to byFolder. It reports whether any has that size, read or not.
func (a *arrivals) takeSimilar(record cyrusadmin.Record, byFolder map[string][]cyrusadmin.Record) (found bool) {
	for class := sizeClass(record) - 1; class <= sizeClass(record)+1; class++ {
		list, exists := a.unread[class]
		if !exists {
			continue
		}
		for _, m := range list {
			byFolder[m.folderID] = append(byFolder[m.folderID], cyrusadmin.Record{UID: m.uid, GUID: m.guid})
		}
		a.unread[class], found = nil, true
	}
	return found
}

// withoutResent returns those late messages of a folder that have not been delivered to the target too, and counts the others.
func (r *rescue) withoutResent(ctx context.Context, f cyrusadmin.Folder, late []cyrusadmin.Record) ([]cyrusadmin.Record, error) {
	var suspects []cyrusadmin.Record
	similar := map[string][]cyrusadmin.Record{}
	for _, record := range late {
		if !r.inGap(f, record.UID) {
			continue
		}
		found := r.arrivals.takeSimilar(record, similar)
		if found {
			suspects = append(suspects, record)
		}
	}

	for id, records := range similar {
		err := eachFingerprint(ctx, r.Target, r.homeByID[id], records, func(_ uint32, sum fingerprint) { r.arrivals.read[sum] = true })
		if err != nil {
			return nil, err
		}
	}
	if len(suspects) == 0 || len(r.arrivals.read) == 0 {
		return late, nil
	}

	resent := map[uint32]bool{}
	err := eachFingerprint(ctx, r.Source, f, suspects, func(uid uint32, sum fingerprint) { resent[uid] = r.arrivals.read[sum] })
	if err != nil {
		return nil, err
	}
	rest := slices.DeleteFunc(late, func(record cyrusadmin.Record) bool { return resent[record.UID] })
	r.result.Resent += len(late) - len(rest)
	return rest, nil
}

// eachFingerprint omits files that are gone or corrupt, so those prove nothing.
func eachFingerprint(ctx context.Context, c *cyrusadmin.Client, f cyrusadmin.Folder, records []cyrusadmin.Record, each func(uid uint32, sum fingerprint)) error {
	return at(c, c.Fetch(ctx, f, records, func(record cyrusadmin.Record, _ int64, file io.Reader) error {
		sum, delivered, err := fingerprintOf(file)
		if delivered {
			each(record.UID, sum)
		}
		return err
	}))
}
