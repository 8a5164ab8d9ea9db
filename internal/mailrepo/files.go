package mailrepo

import (
	"cmp"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"

	"murder/internal/spool"
)

const copyBuffer = 64 << 10

// errMismatch means that a message is not the one that its GUID stands for.
var errMismatch = errors.New("a message does not match its GUID")

// receiver holds one message at a time.
type receiver struct {
	spool.Buffer
	scratch []byte
}

func (r *Repository) newReceiver() *receiver {
	return &receiver{spool.Buffer{Dir: r.TempDir}, make([]byte, copyBuffer)}
}

// receive replaces the message. Its GUID is its SHA-1 hash (Cyrus: message_guid.c, message_guid_generate).
func (m *receiver) receive(guid string, data io.Reader) error {
	m.Reset()
	sum := sha1.New()
	if _, err := io.CopyBuffer(io.MultiWriter(&m.Buffer, sum), data, m.scratch); err != nil {
		return err
	}

	if !strings.EqualFold(hex.EncodeToString(sum.Sum(nil)), guid) {
		return errMismatch
	}
	return nil
}

// Files calls each once for every wanted message that is stored, in no particular order, after checking it against its GUID.
// file is valid only during that call. Files continues after a corrupt object, and then returns an ErrCorrupt.
func (x *Index) Files(ctx context.Context, want func(guid string) bool, each func(guid string, file *io.SectionReader) error) error {
	faults, err := x.files(ctx, func(r row) bool { return want(r.guid) }, each)
	if err == nil && len(faults) > 0 {
		return fmt.Errorf("%d of the objects of %s cannot be read; the first: %w", len(faults), x.Root, faults[0])
	}
	return err
}

// demand is what is wanted from one object.
type demand struct {
	number   uint32 // from 1
	messages int
	guid     string // any of them, which for a large message is the only one
}

func (x *Index) files(ctx context.Context, want func(row) bool, each func(string, *io.SectionReader) error) (faults []*StoreError, _ error) {
	demands, pending := map[string]*demand{}, spool.Table{Dir: x.r.TempDir}
	defer pending.Close()

	var names []string
	err := eachRow(x.Folders, func(r row) error {
		if r.object == noObject || pending.Get(r.guid) != 0 || !want(r) {
			return nil
		}
		if demands[r.object] == nil {
			names = append(names, r.object)
			demands[r.object] = &demand{number: uint32(len(names)), guid: r.guid}
		}
		demands[r.object].messages++
		pending.Set(r.guid, demands[r.object].number)
		return nil
	})
	if err := cmp.Or(err, pending.Err()); err != nil {
		return nil, err
	}

	message := x.r.newReceiver()
	defer message.Close()
	for _, name := range names {
		d := demands[name]
		wanted := func(guid string) bool { return pending.Get(guid) == d.number }
		err := x.r.readMessages(ctx, name, d.guid, message, wanted, func(guid string) error {
			pending.Set(guid, 0)
			d.messages--
			return each(guid, message.Reader())
		})
		if err = cmp.Or(pending.Err(), err); err == nil && d.messages > 0 {
			err = corrupt(name, fmt.Errorf("it lacks %d messages", d.messages))
		}

		if fault, ok := errors.AsType[*StoreError](err); ok && errors.Is(err, ErrCorrupt) {
			faults = append(faults, fault)
		} else if err != nil {
			return nil, err
		}
	}
	return faults, nil
}

// readMessages receives the wanted messages of a pack, or the large message with the GUID only.
func (r *Repository) readMessages(ctx context.Context, name, only string, into *receiver, wanted func(string) bool, each func(guid string) error) error {
	o, err := r.open(ctx, name)
	if err != nil {
		return err
	}
	defer o.Close()

	read := func(member string, data io.Reader) error {
		guid := strings.TrimSuffix(member, ".eml")
		if !wanted(guid) {
			return nil
		}
		switch err := into.receive(guid, data); {
		case errors.Is(err, errMismatch):
			return corrupt(name, err)
		case err != nil:
			return err
		}
		return each(guid)
	}

	if isLarge(name) {
		return read(only, o)
	}
	return o.members(read)
}

func isLarge(name string) bool { return strings.HasPrefix(name, largeDir) }
