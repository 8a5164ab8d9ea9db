package mailrepo

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

const (
	// noObject replaces the object of a message without a file.
	noObject     = "-"
	flagExpunged = `\Expunged`
	maxRow       = 16 << 20 // Cyrus allows 128 keywords
)

// row is a line of a folder's list, with tabs between its fields. It is much faster to read than Cyrus's dump, and needs only
// standard tools.
type row struct {
	uid    uint32
	modSeq uint64
	date   int64
	size   int64
	guid   string
	object string
	flags  string
}

func (r row) expunged() bool { return strings.Contains(r.flags, flagExpunged) }

// revived returns the row as it was before its expunge.
func (r row) revived() row {
	flags := slices.DeleteFunc(strings.Fields(r.flags), func(flag string) bool { return flag == flagExpunged || flag == `\Deleted` })
	r.flags = strings.Join(flags, " ")
	return r
}

func (r row) write(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%d\t%d\t%d\t%d\t%s\t%s\t%s\n", r.uid, r.modSeq, r.date, r.size, r.guid, r.object, r.flags)
	return err
}

func parseRow(line string) (row, error) {
	var fields [6]string
	rest, found := line, false
	for i := range fields {
		fields[i], rest, found = strings.Cut(rest, "\t")
	}

	uid, errUID := strconv.ParseUint(fields[0], 10, 32)
	modSeq, errModSeq := strconv.ParseUint(fields[1], 10, 64)
	date, errDate := strconv.ParseInt(fields[2], 10, 64)
	size, errSize := strconv.ParseInt(fields[3], 10, 64)
	if !found || cmp.Or(errUID, errModSeq, errDate, errSize) != nil {
		return row{}, fmt.Errorf("%w: a list has the line %.100q", ErrCorrupt, line)
	}
	return row{uint32(uid), modSeq, date, size, fields[4], fields[5], rest}, nil
}

func (f Folder) eachRow(each func(row) error) error {
	lines := bufio.NewScanner(io.NewSectionReader(f.rows, 0, f.rows.Size()))
	lines.Buffer(nil, maxRow)
	for lines.Scan() {
		r, err := parseRow(lines.Text())
		if err != nil {
			return err
		}
		if err := each(r); err != nil {
			return err
		}
	}
	return lines.Err()
}

func eachRow(folders []Folder, each func(row) error) error {
	for _, f := range folders {
		if err := f.eachRow(each); err != nil {
			return err
		}
	}
	return nil
}
