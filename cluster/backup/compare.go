package backup

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"strconv"
	"strings"

	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/textfile"
)

// Comparison lists how a backup ("here") differs from the map of a Cyrus master ("there").
type Comparison struct {
	Here      int        `json:"mailboxes_here"`
	There     int        `json:"mailboxes_there"`
	OnlyHere  Difference `json:"only_here"`
	OnlyThere Difference `json:"only_there"`
	Server    Difference `json:"other_server"`
	ACL       Difference `json:"other_acl"`
	Partition Difference `json:"only_partition"` // which Cyrus 3.6 and later lose after RENAME and DELETE
	// NoServer counts the mailboxes for which the dump names no server, so that only names and ACLs were compared.
	NoServer int `json:"without_server,omitempty"`
}

// Difference counts mailboxes and names the first of them.
type Difference struct {
	Count int      `json:"count"`
	Names []string `json:"names,omitempty"`
}

const maxNamed = 20

func (d *Difference) add(name mbox.Name) {
	if d.Count++; len(d.Names) < maxNamed {
		d.Names = append(d.Names, string(name))
	}
}

// Equal reports whether the maps differ in nothing but partitions.
func (c Comparison) Equal() bool {
	return c.OnlyHere.Count+c.OnlyThere.Count+c.Server.Count+c.ACL.Count == 0
}

// Compare compares a backup with the output of ctl_mboxlist -d.
func Compare(v *fsm.View, dump io.Reader) (d Comparison, err error) {
	there := make(map[mbox.Name]struct{}, v.Len())
	err = readDump(dump, func(e mbox.Entry) {
		there[e.Name] = struct{}{}
		here, ok := v.Get(e.Name)
		located := e.Location.Server() != ""
		if !located {
			d.NoServer++
		}
		switch {
		case !ok:
			d.OnlyThere.add(e.Name)
		case located && here.Location.Server() != e.Location.Server():
			d.Server.add(e.Name)
		case !maps.Equal(rights(here.ACL), rights(e.ACL)):
			d.ACL.add(e.Name)
		case located && here.Location.Partition() != e.Location.Partition():
			d.Partition.add(e.Name)
		}
	})
	v.Ascend("", func(e mbox.Entry) bool {
		if _, ok := there[e.Name]; !ok {
			d.OnlyHere.add(e.Name)
		}
		return true
	})
	d.Here, d.There = v.Len(), len(there)
	return d, err
}

func rights(acl mbox.ACL) map[string]string { return maps.Collect(acl.Entries) }

// readDump reads the output of ctl_mboxlist -d: JSON from Cyrus 3.6 on, lines before.
func readDump(r io.Reader, yield func(mbox.Entry)) error {
	in := bufio.NewReaderSize(r, 1<<20)
	// An editor may have added a byte order mark, or saved it as UTF-16. Other dumps are not held in memory.
	if head, _ := in.Peek(1); len(head) == 1 && head[0] >= 0xef {
		text, err := textfile.From(in, "the dump")
		if err != nil {
			return err
		}
		in = bufio.NewReader(bytes.NewReader(text))
	}
	for {
		first, err := in.Peek(1)
		switch {
		case errors.Is(err, io.EOF):
			return errors.New("it is empty: run ctl_mboxlist as the user cyrus")
		case err != nil:
			return err
		case first[0] == '{':
			return readJSONDump(in, yield)
		case first[0] != '\n' && first[0] != '\r' && first[0] != ' ':
			return readTextDump(in, yield)
		}
		if _, err := in.Discard(1); err != nil {
			return err
		}
	}
}

func readJSONDump(r io.Reader, yield func(mbox.Entry)) error {
	dec := json.NewDecoder(r)
	if _, err := dec.Token(); err != nil {
		return err
	}
	for dec.More() {
		name, err := dec.Token()
		if err != nil {
			return err
		}
		var row struct {
			Server, Partition, MBType string
			ACL                       map[string]string
		}
		if err := dec.Decode(&row); err != nil {
			return fmt.Errorf("%v: %w", name, err)
		}
		if strings.ContainsAny(row.MBType, "di") { // deleted, intermediate. Cyrus: mboxlist_mbtype_to_string
			continue
		}
		var acl strings.Builder
		for who, what := range row.ACL {
			acl.WriteString(who + "\t" + what + "\t")
		}
		yield(mbox.Entry{Name: mbox.Name(fmt.Sprint(name)), Location: mbox.At(mbox.Server(row.Server), row.Partition), ACL: mbox.ACL(acl.String())})
	}
	_, err := dec.Token()
	return err
}

// typeDeleted marks a deleted name in a text dump: MBTYPE_DELETED before Cyrus 3.6.
const typeDeleted = 16

// readTextDump reads NAME TAB TYPE SP LOCATION SP ACL. In Cyrus 2.5 LOCATION is the partition alone.
func readTextDump(r io.Reader, yield func(mbox.Entry)) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 2*mbox.MaxACLLen)
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimRight(lines.Text(), " \t\r") // as an editor may have left it
		if line == "" {
			continue
		}
		if strings.IndexByte(line, 0) >= 0 {
			return fmt.Errorf("line %d %w", n, textfile.ErrNUL)
		}
		if strings.IndexByte(line, '\r') >= 0 { // the lines after it would be read as an ACL
			return fmt.Errorf("line %d ends with only a carriage return: save the file with LF line endings", n)
		}
		name, rest, _ := strings.Cut(line, "\t")
		word, rest, _ := strings.Cut(rest, " ")
		location, acl, _ := strings.Cut(rest, " ")
		kind, err := strconv.ParseUint(word, 10, 32)
		if err != nil {
			return fmt.Errorf("line %d is not output of ctl_mboxlist -d: want a name, a tab and a mailbox type", n)
		}
		if kind&typeDeleted != 0 || location == "(null)" { // an intermediate name has no partition either
			continue
		}
		if !strings.Contains(location, "!") {
			location = "!" + location
		}
		yield(mbox.Entry{Name: mbox.Name(name), Location: mbox.Location(location), ACL: mbox.ACL(acl + "\t")})
	}
	return lines.Err()
}
