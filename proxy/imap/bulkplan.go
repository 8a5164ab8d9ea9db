package imap

import (
	"strconv"
	"strings"

	"murder/internal/bulk"
	"murder/internal/imapwire"
)

const (
	// fewMessages are copied without a query for their sizes.
	fewMessages = 32
	// maxUnpaced is the cost (package bulk) up to which a COPY or MOVE stays one command: about 500 small messages.
	maxUnpaced = 10 << 20
	// maxPaced limits the memory for one command. A larger one is not split.
	maxPaced = 1_000_000
)

// original is a message to be copied. seq is its number when the command began.
type original struct{ seq, uid, size uint32 }

// originals are in the order of their mailbox.
type originals []original

func (list originals) cost() (total int64) {
	for _, m := range list {
		total += bulk.Cost(int64(m.size))
	}
	return total
}

// part returns the first messages that reach a cost, and fit into one command.
func (list originals) part(limit int64) originals {
	ranges := 0
	for i, m := range list {
		if list.beginsRange(i) {
			ranges++
		}
		if limit <= 0 || ranges > maxRanges || i == maxCopy {
			return list[:i]
		}
		limit -= bulk.Cost(int64(m.size))
	}
	return list
}

func (list originals) beginsRange(i int) bool { return i == 0 || list[i].seq != list[i-1].seq+1 }

// uidSet joins neighbours into a range even if their UIDs have a gap, in which no message can appear.
func (list originals) uidSet() string {
	var set []byte
	for i, m := range list {
		switch {
		case list.beginsRange(i):
			set = strconv.AppendUint(append(set, ','), uint64(m.uid), 10)
		case i == len(list)-1 || list.beginsRange(i+1):
			set = strconv.AppendUint(append(set, ':'), uint64(m.uid), 10)
		}
	}
	return strings.TrimPrefix(string(set), ",")
}

// mayBeMany reports whether a set can name more than fewMessages of the selected mailbox.
func (c *conn) mayBeMany(set string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	named := countSet(set)
	return c.snap.count > fewMessages && (named < 0 || named > fewMessages)
}

// listOriginals returns the messages of a set. It returns none if the backend refuses the set, or if they are too many.
func (c *conn) listOriginals(set string, byUID bool) (list originals, err error) {
	usable := true
	x := &exchange{all: true, take: func(line []byte) bool {
		items := fetchItems(line)
		size, requested := items["RFC822.SIZE"]
		if !requested {
			return false
		}

		seq, _ := imapwire.CutWord(line[len("* "):])
		m := original{uint32(number(string(seq))), uint32(number(items["UID"])), uint32(number(size))}
		ascending := len(list) == 0 || m.uid > list[len(list)-1].uid
		if usable = usable && m.uid != 0 && ascending && len(list) < maxPaced; usable {
			list = append(list, m)
		}
		return items["FLAGS"] == "" // Cyrus reports each change of flags only once
	}}

	command := "FETCH " + set + " (UID RFC822.SIZE)"
	if byUID {
		command = "UID " + command
	}
	if err := c.run(x, command); err != nil || !x.succeeded() || !usable {
		return nil, err
	}
	return list, nil
}

// copyUID is the content of a COPYUID response code (RFC 4315 section 3). It is zero if there was none.
type copyUID struct{ validity, from, to string }

func parseCopyUID(response []byte) copyUID {
	_, code, _ := imapwire.ParseStatus(response)
	if words := strings.Fields(code); len(words) == 4 && words[0] == "COPYUID" {
		return copyUID{words[1], words[2], words[3]}
	}
	return copyUID{}
}

// joinCopyUIDs returns one response code for the parts of a command, or "" unless all name their copies in the same mailbox.
func joinCopyUIDs(parts []copyUID) string {
	var from, to []string
	for _, part := range parts {
		if part.to == "" || part.validity != parts[0].validity {
			return ""
		}
		from, to = appendRanges(from, part.from), appendRanges(to, part.to)
	}
	if len(parts) == 0 {
		return ""
	}
	return "COPYUID " + parts[0].validity + " " + strings.Join(from, ",") + " " + strings.Join(to, ",")
}

// appendRanges adds the ascending ranges of a set, and merges those that touch.
func appendRanges(ranges []string, set string) []string {
	for next := range strings.SplitSeq(set, ",") {
		if n := len(ranges); n > 0 {
			first, end := rangeEnds(ranges[n-1])
			if start, last := rangeEnds(next); number(start) == number(end)+1 {
				ranges[n-1] = first + ":" + last
				continue
			}
		}
		ranges = append(ranges, next)
	}
	return ranges
}

func rangeEnds(text string) (first, last string) {
	if first, last, isRange := strings.Cut(text, ":"); isRange {
		return first, last
	}
	return text, text
}
