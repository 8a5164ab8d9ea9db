package backendcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// PartitionState is the outcome of a partition's test.
type PartitionState string

// The states of a partition. Cyrus does not report why a file operation failed, so each is named after its usual cause.
const (
	PartitionWorks    PartitionState = "works"
	PartitionUntested PartitionState = "untested"  // the server lists none of the sampled mailboxes
	PartitionFull     PartitionState = "full"      // mailboxes open, but no file can be written
	PartitionReadOnly PartitionState = "read-only" // mailboxes open only for reading, so SELECT fails
	PartitionLost     PartitionState = "lost"      // no mailbox opens
	PartitionHung     PartitionState = "hung"      // opening a mailbox or writing a file does not end
	PartitionUnlisted PartitionState = "unlisted"  // a backend lists none of the sampled mailboxes, on any partition
)

// partitionFaults are in the order of their severity.
var partitionFaults = []struct {
	state          PartitionState
	reason, advice string
}{
	{PartitionUnlisted, "it lists none of its sampled mailboxes on partition %s",
		"check that configdirectory is mounted, and that its mailboxes.db has the mailboxes of partition %s"},
	{PartitionHung, "its mailboxes on partition %s hang",
		"look for hung storage below partition %s (dmesg), and for processes that hold Cyrus's locks (lslocks)"},
	{PartitionLost, "it opens no sampled mailbox on partition %s",
		"mount partition %s or restore its files, and check that Cyrus may read it"},
	{PartitionReadOnly, "its mailboxes on partition %s are read-only",
		"look for disk errors (dmesg), and remount partition %s read-write"},
	{PartitionFull, "it cannot store mail on partition %s",
		"free space on partition %s (df -h, df -i), or remount it read-write if it has some"},
}

// Partition is the test of one partition.
type Partition struct {
	Name   string         `json:"name"`
	State  PartitionState `json:"state"`
	Failed int            `json:"failed,omitempty"` // mailboxes that did not open
	Reply  string         `json:"reply,omitempty"`  // Cyrus's
}

// Spool is the test of each partition that has mailboxes.
type Spool []Partition

// In returns the names of the partitions that are in one of the states.
func (s Spool) In(states ...PartitionState) (names []string) {
	for _, p := range s {
		if slices.Contains(states, p.State) {
			names = append(names, p.Name)
		}
	}
	return names
}

// Faulty returns the partitions that cannot store mail.
func (s Spool) Faulty() []string { return append(s.Unopenable(), s.In(PartitionFull)...) }

// Unopenable returns the partitions on which users cannot select a mailbox either.
func (s Spool) Unopenable() []string {
	return s.In(PartitionUnlisted, PartitionHung, PartitionLost, PartitionReadOnly)
}

// OfBackend judges a server that must have the whole sample, unlike a replica. One absent mailbox is left to reconciliation.
func (s Spool) OfBackend(sample Sample) Spool {
	unlisted := make(Spool, len(s))
	for i, p := range s {
		unlisted[i] = Partition{Name: p.Name, State: PartitionUnlisted, Failed: len(sample[p.Name])}
	}
	if len(s.In(PartitionUntested)) < len(s) || !unlisted.OpensNothing() {
		return s
	}
	return unlisted
}

// Failing reports whether any partition is faulty.
func (s Spool) Failing() bool { return len(s.Faulty()) > 0 }

// OpensNothing reports whether users can open no mailbox on any partition. A server's only mailbox may just be corrupt.
func (s Spool) OpensNothing() bool {
	failed := 0
	for _, p := range s {
		failed += p.Failed
	}
	return len(s.Unopenable()) == len(s) && failed > 1
}

// Explain says what fails, and what to do on that host. clientReply is quoted if the test has no reply of its own.
func (s Spool) Explain(clientReply string) (reason, advice string) {
	var reply string
	var reasons, steps []string
	for _, fault := range partitionFaults {
		i := slices.IndexFunc(s, func(p Partition) bool { return p.State == fault.state })
		if i < 0 {
			continue
		}
		names := strings.Join(s.In(fault.state), ", ")
		reasons = append(reasons, fmt.Sprintf(fault.reason, names))
		steps = append(steps, fmt.Sprintf(fault.advice, names))
		reply = cmp.Or(reply, s[i].Reply)
	}

	reason = strings.Join(reasons, ", and ")
	reply = cmp.Or(reply, clientReply)
	if reply != "" {
		reason += fmt.Sprintf(" (Cyrus: %.200q)", reply)
	}
	return reason, strings.Join(steps, "; ")
}

// TestSpool opens sampled mailboxes until one on each partition works, and writes a temporary file there. It reads no
// message, and changes no mailbox. A server that is slow yields an error, never a fault.
func TestSpool(ctx context.Context, admin *cyrusadmin.Client, sample Sample) (Spool, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var spool Spool
	for _, name := range slices.Sorted(maps.Keys(sample)) {
		p, err := testPartition(ctx, admin, name, sample[name])
		if err != nil {
			return nil, fmt.Errorf("testing partition %s: %w", name, err)
		}
		spool = append(spool, p)
	}
	return spool, nil
}

// testPartition passes as soon as one mailbox does. Cyrus starts without its partitions, and still lists their mailboxes.
func testPartition(ctx context.Context, admin *cyrusadmin.Client, name string, mailboxes []mbox.Name) (Partition, error) {
	p := Partition{Name: name, State: PartitionUntested}
	for _, mailbox := range mailboxes {
		actual, err := admin.TryOpen(ctx, mailbox)
		reply, err := refusalIn(err)
		switch {
		case err != nil:
			return p, err
		case actual != "":
			return testStoring(ctx, admin, name, actual)
		case !backend.CannotOpen(reply): // it is absent, which reconciliation or the replica's lag reports
			continue
		}
		p.Failed++
		p.Reply = reply

		ns := admin.Namespace()
		ext, _ := ns.View("", true, false).External(mailbox) // an administrator can name every mailbox
		reply, err = openForReading(ctx, admin.Conn(), string(ext))
		switch {
		case err != nil:
			return p, err
		case !backend.CannotOpen(reply):
			p.State = PartitionReadOnly
		case p.State == PartitionUntested:
			p.State = PartitionLost
		}
	}
	return p, nil
}

// testStoring writes to the partition of a mailbox that has opened. On one that is not mounted, Cyrus would write below
// the mount point.
func testStoring(ctx context.Context, admin *cyrusadmin.Client, name, actual string) (Partition, error) {
	reply, err := refusalIn(admin.TryStore(ctx, actual))
	if reply != "" { // it speaks of syntax, which would mislead
		return Partition{Name: name, State: PartitionFull}, nil
	}
	return Partition{Name: name, State: PartitionWorks}, err
}

// refusalIn separates a server's NO or BAD from a failure of the connection.
func refusalIn(err error) (reply string, other error) {
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok {
		return fmt.Sprintf("%s %.200s", refusal.Status, refusal.Text), nil
	}
	return "", err
}
