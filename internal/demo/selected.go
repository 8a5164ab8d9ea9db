package demo

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/mail"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapserver"
	"github.com/emersion/go-message/textproto"
)

var systemFlags = []imap.Flag{imap.FlagAnswered, imap.FlagFlagged, imap.FlagDraft, imap.FlagDeleted, imap.FlagSeen}

func (s *session) Select(name string, _ *imap.SelectOptions) (data *imap.SelectData, err error) {
	n, err := s.internal(name)
	if err != nil {
		return nil, err
	}
	err = s.b.with(n, func(f *folder) {
		s.selected, s.updates, s.modseq = f, f.tracker.NewSession(), f.modseq
		data = &imap.SelectData{Flags: systemFlags, PermanentFlags: union(systemFlags, []imap.Flag{imap.FlagWildcard}),
			NumMessages: uint32(len(f.live)), UIDNext: f.lastUID + 1, UIDValidity: f.validity}
	})
	return data, err
}

func (s *session) Unselect() error {
	if s.selected != nil {
		s.updates.Close()
	}
	s.selected, s.updates = nil, nil
	return nil
}

func (s *session) Poll(w *imapserver.UpdateWriter, allowExpunge bool) error {
	if s.selected == nil {
		return nil
	}
	return s.updates.Poll(w, allowExpunge)
}

func (s *session) Idle(w *imapserver.UpdateWriter, stop <-chan struct{}) error {
	if s.selected == nil {
		<-stop
		return nil
	}
	return s.updates.Idle(w, stop)
}

// numbered is a message as it was at one moment, with its sequence number in this session.
type numbered struct {
	message
	seq uint32
}

// each calls change, unless it is nil, for the selected messages in a set (nil for all), and returns them as they are then.
func (s *session) each(set imap.NumSet, change func(*folder, *message)) (list []numbered, err error) {
	s.b.mu.Lock()
	name := s.selected.name
	s.b.mu.Unlock()
	replaced := false
	err = s.b.with(name, func(f *folder) {
		if replaced = f != s.selected; replaced {
			return
		}
		var chosen []*message
		for i, m := range f.live {
			if seq := s.updates.EncodeSeqNum(uint32(i + 1)); set == nil || contains(set, seq, m.uid, i == len(f.live)-1) {
				chosen, list = append(chosen, m), append(list, numbered{seq: seq})
			}
		}
		for i, m := range chosen {
			if change != nil {
				change(f, m)
			}
			list[i].message = *m
		}
	})
	if replaced {
		return nil, errNoMailbox
	}
	return list, err
}

// contains reports whether a message is in a set. "*" is the last message.
func contains(set imap.NumSet, seq uint32, uid imap.UID, last bool) bool {
	if last && set.Dynamic() {
		return true
	}
	if uids, ok := set.(imap.UIDSet); ok {
		return uids.Contains(uid)
	}
	seqs, _ := set.(imap.SeqSet)
	return seq != 0 && seqs.Contains(seq)
}

func (s *session) Fetch(w *imapserver.FetchWriter, set imap.NumSet, o *imap.FetchOptions) error {
	reads := slices.ContainsFunc(o.BodySection, func(b *imap.FetchItemBodySection) bool { return !b.Peek })
	list, err := s.each(set, func(f *folder, m *message) {
		if reads && !m.has(imap.FlagSeen) {
			f.setFlags(m, union(m.flags, []imap.Flag{imap.FlagSeen}), f.modseq+1, nil)
		}
	})
	if err != nil {
		return err
	}
	for _, m := range list {
		if m.seq == 0 {
			continue // not announced to this session yet
		}
		if err := m.write(w.CreateMessage(m.seq), o); err != nil {
			return err
		}
	}
	return nil
}

func (m *message) write(w *imapserver.FetchResponseWriter, o *imap.FetchOptions) (err error) {
	w.WriteUID(m.uid)
	if o.Flags {
		w.WriteFlags(m.flags)
	}
	if o.InternalDate {
		w.WriteInternalDate(m.date)
	}
	if o.RFC822Size {
		w.WriteRFC822Size(int64(len(m.body)))
	}
	if o.Envelope {
		w.WriteEnvelope(imapserver.ExtractEnvelope(m.header()))
	}
	if o.BodyStructure != nil {
		w.WriteBodyStructure(imapserver.ExtractBodyStructure(bytes.NewReader(m.body)))
	}
	send := func(to io.WriteCloser, data []byte) {
		_, failed := to.Write(data)
		err = errors.Join(err, failed, to.Close())
	}
	for _, section := range o.BodySection {
		data := imapserver.ExtractBodySection(bytes.NewReader(m.body), section)
		send(w.WriteBodySection(section, int64(len(data))), data)
	}
	return errors.Join(err, w.Close())
}

func (s *session) Store(w *imapserver.FetchWriter, set imap.NumSet, change *imap.StoreFlags, _ *imap.StoreOptions) error {
	_, err := s.each(set, func(f *folder, m *message) {
		flags := union(nil, change.Flags)
		switch change.Op {
		case imap.StoreFlagsAdd:
			flags = union(m.flags, flags)
		case imap.StoreFlagsDel:
			flags = slices.DeleteFunc(slices.Clone(m.flags), func(flag imap.Flag) bool { return hasFlag(change.Flags, flag) })
		}
		f.setFlags(m, flags, f.modseq+1, s.updates)
	})
	if err != nil || change.Silent {
		return err
	}
	return s.Fetch(w, set, &imap.FetchOptions{Flags: true})
}

func (s *session) Expunge(_ *imapserver.ExpungeWriter, uids *imap.UIDSet) error {
	var set imap.NumSet
	if uids != nil {
		set = *uids
	}
	_, err := s.each(set, func(f *folder, m *message) {
		if m.has(imap.FlagDeleted) {
			f.expunge(m)
		}
	})
	return err
}

func (s *session) Copy(set imap.NumSet, dest string) (*imap.CopyData, error) {
	n, err := s.destination(dest)
	if err != nil {
		return nil, err
	}
	list, err := s.each(set, nil)
	if err != nil || len(list) == 0 {
		return nil, err
	}
	data := new(imap.CopyData)
	return data, s.b.with(n, func(f *folder) {
		data.UIDValidity = f.validity
		for _, m := range list {
			data.SourceUIDs.AddNum(m.uid)
			data.DestUIDs.AddNum(f.append(m.body, m.flags, m.date))
		}
	})
}

func (s *session) Move(w *imapserver.MoveWriter, set imap.NumSet, dest string) error {
	data, err := s.Copy(set, dest)
	if err != nil || data == nil {
		return err
	}
	if _, err := s.each(data.SourceUIDs, (*folder).expunge); err != nil {
		return err
	}
	return w.WriteCopyData(data) // the server polls for the expunges
}

func (s *session) Search(kind imapserver.NumKind, criteria *imap.SearchCriteria, _ *imap.SearchOptions) (*imap.SearchData, error) {
	list, err := s.each(nil, nil)
	var seqs imap.SeqSet
	var uids imap.UIDSet
	data := new(imap.SearchData)
	for i, m := range list {
		number := m.seq
		if kind == imapserver.NumKindUID {
			number = uint32(m.uid)
		}
		if number == 0 || !m.matches(criteria, i == len(list)-1) {
			continue
		}
		if data.Count++; data.Count == 1 {
			data.Min = number
		}
		data.Max = number
		seqs.AddNum(number)
		uids.AddNum(m.uid)
	}
	if data.All = seqs; kind == imapserver.NumKindUID {
		data.All = uids
	}
	return data, err
}

func all[T any](list []T, ok func(T) bool) bool {
	return !slices.ContainsFunc(list, func(x T) bool { return !ok(x) })
}

func containsFold(text, part string) bool {
	return strings.Contains(strings.ToLower(text), strings.ToLower(part))
}

// within compares calendar days; a zero limit does not apply.
func within(t, since, before time.Time) bool {
	day := time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC)
	return !day.Before(since) && (before.IsZero() || day.Before(before))
}

// matches evaluates a search. It does not decode MIME.
func (m *numbered) matches(c *imap.SearchCriteria, last bool) bool {
	header, size := m.header(), int64(len(m.body))
	sent, _ := mail.ParseDate(header.Get("Date"))
	_, body, _ := bytes.Cut(m.body, []byte("\r\n\r\n"))
	return within(m.date, c.Since, c.Before) && within(sent, c.SentSince, c.SentBefore) &&
		(c.Larger == 0 || size > c.Larger) && (c.Smaller == 0 || size < c.Smaller) &&
		all(c.SeqNum, func(set imap.SeqSet) bool { return contains(set, m.seq, m.uid, last) }) &&
		all(c.UID, func(set imap.UIDSet) bool { return contains(set, m.seq, m.uid, last) }) &&
		all(c.Flag, m.has) && !slices.ContainsFunc(c.NotFlag, m.has) &&
		all(c.Header, func(h imap.SearchCriteriaHeaderField) bool {
			return slices.ContainsFunc(header.Values(h.Key), func(value string) bool { return containsFold(value, h.Value) })
		}) &&
		all(c.Body, func(part string) bool { return containsFold(string(body), part) }) &&
		all(c.Text, func(part string) bool { return containsFold(string(m.body), part) }) &&
		all(c.Not, func(not imap.SearchCriteria) bool { return !m.matches(&not, last) }) &&
		all(c.Or, func(or [2]imap.SearchCriteria) bool { return m.matches(&or[0], last) || m.matches(&or[1], last) })
}

// header returns as much of the header as can be parsed.
func (m *message) header() textproto.Header {
	header, _ := textproto.ReadHeader(bufio.NewReader(bytes.NewReader(m.body)))
	return header
}
