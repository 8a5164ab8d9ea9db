package storage

import (
	"errors"
	"fmt"
	"os"

	"github.com/hashicorp/raft"

	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// DamagedError says that what a stopped node left on its disk is not what it wrote. Starting again
// does not help.
type DamagedError struct {
	NodeID  string
	DataDir string
	What    string // and where
}

// Error tells the whole way back: a coordinator must not vote again with less than it knew, so it is
// taken in as a new one.
func (d *DamagedError) Error() string {
	return fmt.Sprintf(`%s
The other coordinators have all that this one had. To bring it back:
  on another coordinator:  murderctl node remove %s --yes
  here, with murderd stopped:  mv %s %s.damaged
  on another coordinator:  murderctl cluster token create --role coordinator
  here, with murderd started:  murderctl cluster join TOKEN
Without a majority of the others, see "murderd recover" there first`, d.What, d.NodeID, d.DataDir, d.DataDir)
}

// ExitCode is what the process should end with.
func (d *DamagedError) ExitCode() int { return outcome.ExitCorrupt }

func (d *DataDir) Damaged(format string, args ...any) error {
	return &DamagedError{d.Node, d.Path, fmt.Sprintf(format, args...)}
}

// CheckLogFile refuses a coordinator whose log has vanished: it has forgotten whom it gave its vote, and
// could give it twice.
func (d *DataDir) CheckLogFile() error {
	path := d.LogFile()
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return d.Damaged("this coordinator is a member, but its log %s is missing.", path)
	case err != nil:
		return fmt.Errorf("opening the log: %w", err)
	case info.Size() == 0:
		return d.Damaged("this coordinator is a member, but its log %s is empty.", path)
	}
	return nil
}

// checkDatabase refuses a log file that bbolt cannot be trusted with.
func (d *DataDir) checkDatabase(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("opening the log: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("opening the log: %w", err)
	}
	if info.Size() == 0 {
		return nil // bbolt makes a new one of it
	}
	if err := checkPages(f, info.Size(), "conf", "logs"); err != nil {
		return d.Damaged("the log %s is corrupt: %v.", path, err)
	}
	return nil
}

// checkLog reads the whole log: raft would notice some damage when it is too late, and some never.
// Every entry must be at its place and hold what was written; behind the newest good snapshot none may
// be missing.
func (d *DataDir) checkLog(log raft.LogStore, snapshot uint64) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	if last > snapshot && first > snapshot+1 {
		return d.Damaged("the log in %s begins at entry %d, and there is no valid snapshot after entry %d.", d.Path, first, snapshot)
	}
	var term uint64
	for index := max(first, 1); index <= last; index++ {
		var entry raft.Log
		switch err := log.GetLog(index, &entry); {
		case errors.Is(err, raft.ErrLogNotFound) && index <= snapshot:
			term = 0 // a snapshot from the leader was put over a gap, and what is before it may be void
			continue
		case err != nil:
			return d.Damaged("entry %d of the log in %s cannot be read: %v.", index, d.Path, err)
		case entry.Index != index || entry.Term < term || entry.Term == 0:
			return d.Damaged("entry %d of the log in %s claims to be entry %d of term %d, after an entry of term %d.", index, d.Path, entry.Index, entry.Term, term)
		}
		term = entry.Term
		if err := checkEntry(&entry, index <= snapshot); err != nil {
			return d.Damaged("entry %d of the log in %s is corrupt: %v.", index, d.Path, err)
		}
	}
	return nil
}

func checkEntry(l *raft.Log, applied bool) error {
	switch l.Type {
	case raft.LogCommand:
		check := fsm.CheckEntry
		if applied {
			check = fsm.CheckApplied
		}
		var corrupt *fsm.CorruptError
		if err := check(l.Data); errors.As(err, &corrupt) {
			return err
		}
		return nil // what is too new for this binary is told when it is applied
	case raft.LogNoop, raft.LogBarrier:
		if len(l.Data) != 0 {
			return fmt.Errorf("it has %d extra bytes", len(l.Data))
		}
		return nil
	case raft.LogConfiguration:
		return checkConfiguration(l.Data)
	}
	return fmt.Errorf("it has an unknown type %d", l.Type)
}

func checkConfiguration(data []byte) (err error) {
	defer func() {
		if p := recover(); p != nil { // the library panics
			err = fmt.Errorf("%v", p)
		}
	}()
	raft.DecodeConfiguration(data)
	return nil
}
