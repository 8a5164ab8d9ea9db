package imap

import (
	"fmt"
	"strings"

	"murder/internal/imapwire"
)

// Message annotations (RFC 5257) are fetched with the body, and stored by the same APPEND.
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
)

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
