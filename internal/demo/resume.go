package demo

import (
	"fmt"
	"regexp"

	"github.com/emersion/go-imap/v2"
)

// Partial lists the capabilities that a demo backend announces but implements only as far as a frontend needs them to resume
// sessions: HIGHESTMODSEQ at SELECT, and FETCH (UID EMAILID). Frontends must hide them from clients.
var Partial = []string{"CONDSTORE", "OBJECTID"}

var (
	capabilityList = regexp.MustCompile(`^(\* |\S+ OK \[)CAPABILITY `)
	identifyFetch  = regexp.MustCompile(`^(\S+) FETCH (\d+):(\d+|\*) \(UID EMAILID\)\r\n$`)
)

// amend adds to a response what go-imap's server cannot say.
func (c *adminConn) amend(response []byte) []byte {
	if c.modseq != 0 {
		response = append(fmt.Appendf(nil, "* OK [HIGHESTMODSEQ %d] Ok\r\n", c.modseq), response...)
		c.modseq = 0
	}
	if head := capabilityList.Find(response); head != nil {
		return fmt.Appendf(nil, "%s%s %s %s", head, Partial[0], Partial[1], response[len(head):])
	}
	return response
}

// identify executes a line if it is FETCH (UID EMAILID), and reports whether it was.
func (c *adminConn) identify(line []byte) (bool, error) {
	args := identifyFetch.FindStringSubmatch(string(line))
	if args == nil || c.selected == nil {
		return false, nil
	}
	var first, last uint32 // 0 is "*"
	_, _ = fmt.Sscan(args[2]+" "+args[3], &first, &last)
	list, err := c.each(imap.SeqSet{{Start: first, Stop: last}}, nil)
	for _, m := range list {
		if m.seq != 0 {
			fmt.Fprintf(&c.out, "* %d FETCH (UID %d EMAILID (M%.24s))\r\n", m.seq, m.uid, m.guid)
		}
	}
	status := "OK Completed"
	if err != nil {
		status = "NO " + reason(err)
	}
	fmt.Fprintf(&c.out, "%s %s\r\n", args[1], status)
	_, err = c.out.WriteTo(c.Conn)
	return true, err
}
