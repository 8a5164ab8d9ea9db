package mailrepo

import (
	"cmp"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"murder/internal/spool"
)

// errMismatch means that a message is not the one that its GUID stands for.
var errMismatch = errors.New("a message does not match its GUID")

// checked reads a message, and ends with errMismatch unless its GUID is its SHA-1 hash (Cyrus: message_guid.c, message_guid_generate).
type checked struct {
	guid string
	data io.Reader
	sum  hash.Hash
}

func check(guid string, data io.Reader) checked { return checked{guid, data, sha1.New()} }

func (c checked) Read(p []byte) (int, error) {
	n, err := c.data.Read(p)
	c.sum.Write(p[:n])
	if err == io.EOF && !strings.EqualFold(hex.EncodeToString(c.sum.Sum(nil)), c.guid) {
		return n, errMismatch
	}
	return n, err
}

// Files calls each once for every wanted message that is stored, in no particular order, after checking it against its GUID.
// file is valid only during that call. Files continues after a corrupt object, and then returns an ErrCorrupt.
func (x *Index) Files(ctx context.Context, want func(guid string) bool, each func(guid string, file *io.SectionReader) error) error {
	message := spool.Buffer{Dir: x.r.TempDir}
	defer message.Close()

	faults, err := x.files(ctx, 1, func(r row) bool { return want(r.guid) }, func(m checked) error {
		if err := message.Load(m); err != nil {
			return err
		}
		return each(m.guid, message.Reader())
	})
	if err == nil && len(faults) > 0 {
		return fmt.Errorf("%d of the objects of %s cannot be read; the first: %w", len(faults), x.Root, faults[0])
	}
	return err
}

// demand is what is wanted from one object.
type demand struct {
	object   string
	messages int
	guid     string // any of them, which for a large message is the only one
}

// files reads some objects at a time, and calls each for their wanted messages. each must read those to the end.
func (x *Index) files(ctx context.Context, atOnce int, want func(row) bool, each func(checked) error) ([]*StoreError, error) {
	var demands []demand
	numbers, pending := map[string]uint32{}, spool.Table{Dir: x.r.TempDir} // places in demands, from 1: by object, and by GUID
	defer pending.Close()

	err := eachRow(x.Folders, func(r row) error {
		if r.object == noObject || pending.Get(r.guid) != 0 || !want(r) {
			return nil
		}
		if numbers[r.object] == 0 {
			demands = append(demands, demand{object: r.object, guid: r.guid})
			numbers[r.object] = uint32(len(demands))
		}
		demands[numbers[r.object]-1].messages++
		pending.Set(r.guid, numbers[r.object])
		return nil
	})
	if err := cmp.Or(err, pending.Err()); err != nil {
		return nil, err
	}

	faults := make([]*StoreError, len(demands))
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(atOnce)
	for i, d := range demands {
		readers.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			err := x.r.readMessages(ctx, d.object, d.guid, func(m checked) error {
				if pending.Get(m.guid) != uint32(i+1) {
					return nil
				}
				pending.Set(m.guid, 0)
				d.messages--
				return each(m)
			})
			if err = cmp.Or(pending.Err(), err); err == nil && d.messages > 0 {
				err = corrupt(d.object, fmt.Errorf("it lacks %d messages", d.messages))
			}
			faults[i], err = splitFault(err)
			return err
		})
	}
	err = readers.Wait()
	return slices.DeleteFunc(faults, func(f *StoreError) bool { return f == nil }), err
}

// readMessages calls each for the messages of a pack, or for the large message with the GUID only.
func (r *Repository) readMessages(ctx context.Context, name, only string, each func(checked) error) error {
	err := r.read(ctx, name, func(o *objectReader) error {
		if isLarge(name) {
			return each(check(only, o))
		}
		return o.members(func(member string, data io.Reader) error {
			return each(check(strings.TrimSuffix(member, ".eml"), data))
		})
	})
	if errors.Is(err, errMismatch) {
		return corrupt(name, err)
	}
	return err
}

func isLarge(name string) bool { return strings.HasPrefix(name, largeDir) }
