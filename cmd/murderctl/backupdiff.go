package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"murder/cmd/murderctl/output"
	"murder/fsm"
	"murder/internal/mbox"
)

// mapDifference is what backup diff -o json prints.
type mapDifference struct {
	Here      int        `json:"mailboxes_here"`
	There     int        `json:"mailboxes_there"`
	OnlyHere  difference `json:"only_here"`
	OnlyThere difference `json:"only_there"`
	Server    difference `json:"other_server"`
	ACL       difference `json:"other_acl"`
	Partition difference `json:"only_partition"` // which Cyrus 3.6 and later lose after RENAME and DELETE
}

// difference counts mailboxes and names the first of them.
type difference struct {
	Count int      `json:"count"`
	Names []string `json:"names,omitempty"`
}

const maxNamed = 20

func (d *difference) add(name mbox.Name) {
	if d.Count++; len(d.Names) < maxNamed {
		d.Names = append(d.Names, string(name))
	}
}

func newBackupDiff(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "diff FILE DUMP", Short: "Compare a backup with the map of a Cyrus MUPDATE master", Args: cobra.ExactArgs(2),
		Long: "DUMP is what \"ctl_mboxlist -d\" writes on the master, of any version of Cyrus; \"-\" is standard input. Exit 1 if they\n" +
			"differ in more than partitions.",
		Example: "  ssh mupdate.example.org \"su cyrus -s /bin/sh -c '/usr/lib/cyrus/bin/ctl_mboxlist -d'\" | murderctl backup diff map.snapshot -",
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := readBackup(args[0])
			if err != nil {
				return err
			}
			in := cmd.InOrStdin()
			if args[1] != "-" {
				f, err := os.Open(args[1])
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			}
			d, err := compareDump(v, in)
			if err != nil {
				return fmt.Errorf("reading %s: %w", args[1], err)
			}
			t := output.Table{Head: []string{"DIFFERENCE", "MAILBOXES", "SUCH AS"}, Foot: fmt.Sprintf("%d mailboxes here, %d there", d.Here, d.There)}
			for _, kind := range []struct {
				what string
				of   difference
			}{{"only here", d.OnlyHere}, {"only there", d.OnlyThere}, {"other server", d.Server}, {"other ACL", d.ACL}, {"only the partition", d.Partition}} {
				t.Row(kind.what, kind.of.Count, strings.Join(kind.of.Names[:min(3, len(kind.of.Names))], ", "))
			}
			if err := c.show(cmd, d, t); err != nil {
				return err
			}
			if d.OnlyHere.Count+d.OnlyThere.Count+d.Server.Count+d.ACL.Count > 0 {
				return exitCode(1)
			}
			return nil
		},
	}
}

func compareDump(v *fsm.View, dump io.Reader) (d mapDifference, err error) {
	there := make(map[mbox.Name]struct{}, v.Len())
	err = readDump(dump, func(e mbox.Entry) {
		there[e.Name] = struct{}{}
		here, ok := v.Get(e.Name)
		switch {
		case !ok:
			d.OnlyThere.add(e.Name)
		case here.Location.Server() != e.Location.Server():
			d.Server.add(e.Name)
		case !maps.Equal(rights(here.ACL), rights(e.ACL)):
			d.ACL.add(e.Name)
		case here.Location.Partition() != e.Location.Partition():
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
			Server, Partition string
			ACL               map[string]string
		}
		if err := dec.Decode(&row); err != nil {
			return fmt.Errorf("%v: %w", name, err)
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

// readTextDump reads NAME TAB TYPE SP LOCATION SP ACL.
func readTextDump(r io.Reader, yield func(mbox.Entry)) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 2*mbox.MaxACLLen)
	for n := 1; lines.Scan(); n++ {
		name, rest, ok := strings.Cut(lines.Text(), "\t")
		fields := strings.SplitN(rest, " ", 3)
		if !ok || len(fields) < 2 {
			return fmt.Errorf("line %d is none of ctl_mboxlist -d", n)
		}
		e := mbox.Entry{Name: mbox.Name(name), Location: mbox.Location(fields[1])}
		if len(fields) == 3 {
			e.ACL = mbox.ACL(fields[2])
		}
		yield(e)
	}
	return lines.Err()
}
