package imap

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// Message annotations (RFC 5257) are fetched with the body, and stored by the same APPEND. The user cannot read other users'
// private ones, so in a MOVE an administrator adds those before the expunge.
//
// Cyrus: like COPY, APPEND stores them without the right "n" (append.c, append_fromstage).

const (
	annotateCapability = "ANNOTATE-EXPERIMENT-1"
	// allAnnotations is the FETCH item for the shared annotations and the user's private ones.
	allAnnotations = `ANNOTATION ("*" ("value.shared" "value.priv"))`
	// cyrusEntries is the prefix of Cyrus's own state, such as thread IDs, which is valid only on the source.
	cyrusEntries = "/vendor/cmu/cyrus-imapd/"
)

var (
	errAnnotationsTooBig = no("LIMIT", fmt.Sprintf("A message with over %d MiB of annotations cannot be copied to another server", maxTaken>>20))
	errNoAnnotations     = no("CANNOT", "The destination server does not support message annotations")
	errAnnotationSyntax  = no("SERVERBUG", "The annotations of a message cannot be read")
	errCannotCarry       = no("UNAVAILABLE", "Other users' annotations cannot be moved to another server now, try again later")
	errNotCarried        = no("UNAVAILABLE", "The messages were copied but not removed here, because other users' annotations could not be copied")
)

// othersMayAnnotate reports whether the selected mailbox is another's, or others can read it.
//
// Cyrus: a private annotation needs only the right "r" (annotate.c, _annotate_may_store).
func (s *session) othersMayAnnotate() bool {
	e, _ := s.active(s.sel.name)
	for identifier, rights := range e.ACL.Entries {
		if identifier != string(s.user) && mbox.ParseRights(rights).Has(mbox.Read) {
			return true
		}
	}
	owner, _ := s.cfg.Namespace.Owner(e.Name)
	return owner != s.user
}

// findAnnotations reports whether a MOVE needs carryAnnotations. It precedes the copy, which each retry would duplicate.
func (t *transfer) findAnnotations() (found bool, _ error) {
	if !t.move || !t.src.caps.Has(annotateCapability) || !t.s.othersMayAnnotate() {
		return false, nil
	}
	uids := make([]uint32, len(t.list))
	for i, m := range t.list {
		uids[i] = m.uid
	}
	return t.carryAnnotations("", uids, errCannotCarry)
}

// carryAnnotations runs cyrusadmin.CarryAnnotations, through the Delegate unless our identity is an administrator.
func (t *transfer) carryAnnotations(to mbox.Name, uids []uint32, refusal error) (found bool, err error) {
	s, began := t.s, time.Now()
	found, err = cyrusadmin.CarryAnnotations(s.sel.name, to, uids, func(name mbox.Name, run cyrusadmin.Task) error {
		e, _ := s.active(name)
		return s.srv.asAdmin(s.srv.ctx, e.Location.Server(), func(ctx context.Context, admin *cyrusadmin.Client) error {
			if err := admin.CheckAdmin(ctx); err != nil {
				return err
			}
			return run(ctx, admin)
		})
	})
	if errors.Is(err, cyrusadmin.ErrNotAdmin) && s.cfg.Delegate != nil {
		if err = s.barrier(); err == nil || to != "" { // before the copy, fail early without a quorum
			found, err = s.cfg.Delegate.CarryAnnotations(s.srv.ctx, s.sel.name, to, uids)
		}
	}

	t.carrying += time.Since(began)
	if err != nil {
		return false, fmt.Errorf("%w: %w", refusal, err)
	}
	return found, nil
}

// annotationArgument converts the ANNOTATION item of a FETCH response to an argument of APPEND, with a leading space. It returns
// nil if there is nothing to store.
func annotationArgument(fetched string) ([]byte, error) {
	p := imapwire.Parser{Data: []byte(fetched)}
	items, err := p.List()
	if err != nil || len(items)%2 != 0 {
		return nil, errAnnotationSyntax
	}

	var entries []byte
	for i := 0; i < len(items); i += 2 {
		if strings.HasPrefix(items[i], cyrusEntries) {
			continue
		}
		values, err := annotationValues(items[i+1])
		if err != nil {
			return nil, errAnnotationSyntax
		}
		if values != nil {
			entries = imapwire.AppendString(append(entries, ' '), items[i])
			entries = fmt.Appendf(entries, " (%s)", values[1:])
		}
	}
	if entries == nil {
		return nil, nil
	}
	return fmt.Appendf(nil, " ANNOTATION (%s)", entries[1:]), nil
}

// annotationValues returns the attributes of one entry that are not NIL, each as " name value".
func annotationValues(list string) (values []byte, err error) {
	p := imapwire.Parser{Data: []byte(list)}
	for more := p.Accept('('); more; more = p.Accept(' ') {
		name, err := p.Astring(false)
		if err != nil {
			return nil, err
		}
		unset := imapwire.HasPrefixFold(p.Rest(), " NIL")
		value, err := p.Arg()
		if err != nil {
			return nil, err
		}

		if !unset {
			values = imapwire.AppendString(append(values, ' '), name)
			// Cyrus: a value with NUL needs a plain literal, not a literal8 (imapparse.c, getxstring).
			values = imapwire.AppendString(append(values, ' '), value)
		}
	}
	if string(p.Rest()) != ")" {
		return nil, imapwire.ErrSyntax
	}
	return values, nil
}
