package recent

import (
	"fmt"
	"hash/crc32"
	"os"
	"strings"
	"testing"
	"time"
)

func TestIndexSkipsOnlyFilesWithoutAMatch(t *testing.T) {
	const records = 15_000 // five files
	f := newFrontend(t)
	for n := range records {
		f.AddDelivery("jane", Delivery{At: time.Now(), Text: strings.Repeat("x", MaxField), MessageID: fmt.Sprintf("id%d@example.org", n)})
	}
	f.stop()
	f.start(maxFile)

	search := func(id string) (read int, found bool) {
		c := f.Scan(t.Context(), Deliveries, Query{Wanted: func(x *Index) bool { return x.Has(id) }}, func(d *Delivery) bool {
			read, found = read+1, found || strings.EqualFold(d.MessageID, id)
			return true
		})
		if len(c.Gaps) > 0 {
			t.Errorf("%s: got %+v", id, c)
		}
		return read, found
	}
	perFile, _ := search("id0@example.org")
	for _, n := range []int{0, perFile - 1, perFile, records - 1} {
		if read, found := search(fmt.Sprintf("ID%d@Example.org", n)); !found || read > records/4 {
			t.Errorf("record %d: found %t after %d records", n, found, read)
		}
	}
	if read, _ := search("other@example.org"); read != 0 {
		t.Errorf("%d records were read in vain", read)
	}

	// Release 0.6.0 wrote no index, and a power cut can leave zeros.
	paths, _ := f.files("deliveries-*")
	for i, damage := range []func([]byte) []byte{
		func(data []byte) []byte { return data[:len(data)-indexSize-4] },
		func(data []byte) []byte { clear(data[len(data)-indexSize:]); return data },
	} {
		data, err := os.ReadFile(paths[i])
		f.must(err)
		if len(data) > maxFile {
			t.Errorf("a file has %d bytes", len(data))
		}
		f.must(os.WriteFile(paths[i], damage(data), 0o600))
	}
	f.stop()
	f.start(maxFile)
	for _, n := range []int{0, perFile} {
		if _, found := search(fmt.Sprintf("id%d@example.org", n)); !found {
			t.Errorf("record %d was not found without an index", n)
		}
	}
}

func TestStoredIndexStaysValid(t *testing.T) {
	var x Index
	x.add("Jörg+lists@example.org", "Q1 \u212a2") // the Kelvin sign folds to k
	if sum := crc32.Checksum(x.end(minIndexed)[:trailerLen-4], castagnoli); sum != 0x9f1d3cf {
		t.Errorf("the format has changed: %#x", sum)
	}
	for text, want := range map[string]bool{"JÖRG@example.org": true, "@example.org": true, "k2": true, "": true, "jörg@example.com": false} {
		if x.Has(text) != want {
			t.Errorf("%q: want %t", text, want)
		}
	}
}
