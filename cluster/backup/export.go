package backup

import (
	"fmt"
	"io"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/safejson"
)

// Cyrus: mbtype in the text of ctl_mboxlist, a sum of bits.
const (
	mbtypeRemote  = 1
	mbtypeReserve = 2
)

// ExportMboxlist writes NAME TAB TYPE SP LOCATION SP ACL, as a murder's master has it.
func ExportMboxlist(v *fsm.View, w io.Writer) (err error) {
	v.Ascend("", func(e mbox.Entry) bool {
		kind := mbtypeRemote
		if e.State == mbox.Reserved {
			kind |= mbtypeReserve
		}
		_, err = fmt.Fprintf(w, "%s\t%d %s %s\n", e.Name, kind, e.Location, e.ACL)
		return err == nil
	})
	return err
}

// ExportJSON writes one admin.Mailbox per line.
func ExportJSON(v *fsm.View, w io.Writer) (err error) {
	enc := safejson.NewEncoder(w)
	v.Ascend("", func(e mbox.Entry) bool {
		err = enc.Encode(admin.MailboxOf(e))
		return err == nil
	})
	return err
}
