package csync

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync/atomic"
)

const (
	applyMessage = "APPLY MESSAGE ("
	applyReserve = "APPLY RESERVE %(PARTITION "
	// maxHeld covers a RESERVE of 8,193 GUIDs, which is Cyrus's limit (sync_support.c, sync_reserve_partition).
	maxHeld = 1 << 20
	// writeBuffer joins the pieces of one Write.
	writeBuffer = 64 << 10
)

// fileHeader ends the text before a file's content. Cyrus: dlist.c, printfile.
var fileHeader = regexp.MustCompile(`%\{(\S+) ([0-9a-f]{40}) [0-9]{1,10}\}\r\n$`)

// File is a message file that is being uploaded.
type File struct {
	Partition, GUID string
	Size            int64
}

// Reservation makes sync_server stage messages that it already has in some mailboxes.
type Reservation struct{ Mailboxes, GUIDs []string }

// UploadPolicy decides what an Uploader adds.
type UploadPolicy interface {
	// Reserve gets the GUIDs of a client's RESERVE, and returns those to reserve before it.
	Reserve(partition string, guids []string) Reservation
	// Upload returns the size of a test file to write before f, or 0, and a writer that gets f's content.
	Upload(f File) (testSize int64, content io.Writer)
}

// Uploader passes a client's commands to a replica, and adds reservations and test files. It never waits for a response, and
// the client still gets one for each of its commands. After a BAD the connection must be closed.
type Uploader struct {
	policy UploadPolicy
	out    *bufio.Writer // keeps its first error until Flush
	added  atomic.Int64  // commands whose responses are still to be omitted

	scanner Scanner
	held    bytes.Buffer // text that may have to be changed, until it is complete
	content io.Writer    // for the current literal

	// About the current command:
	verbatim bool // the rest passes unchanged
	hasFile  bool
}

// NewUploader returns an Uploader that writes to out, which must lead to r. Call it between two responses.
func (r *Replica) NewUploader(out io.Writer, policy UploadPolicy) *Uploader {
	u := &Uploader{policy: policy, out: bufio.NewWriterSize(out, writeBuffer)}
	r.in = bufio.NewReader(&lineFilter{in: r.in, omit: u.omits})
	return u
}

// omits also hides a NO: the file is then not staged, which the client learns from its next command.
func (u *Uploader) omits(response Line) bool {
	if u.added.Load() == 0 {
		return false
	}
	if verb := response.Verb(); verb == "OK" || verb == "NO" {
		u.added.Add(-1)
		return true
	}
	return strings.HasPrefix(response.Head, "* MISSING ")
}

// Write takes the client's bytes, in pieces of any size.
func (u *Uploader) Write(data []byte) (int, error) {
	for rest := data; len(rest) > 0; {
		piece, isLiteral := u.scanner.next(rest)
		rest = rest[len(piece):]
		ended := u.scanner.Scan(piece)

		if isLiteral && u.content != nil {
			u.put(piece)
			if _, err := u.content.Write(piece); err != nil {
				return 0, err
			}
			continue
		}

		u.content = nil
		u.held.Write(piece)
		if len(ended) > 0 {
			u.endCommand()
		} else {
			u.continueCommand()
		}
	}
	return len(data), u.out.Flush()
}

func (u *Uploader) put(data []byte) { _, _ = u.out.Write(data) }

func (u *Uploader) release() { u.put(u.held.Next(u.held.Len())) }

func (u *Uploader) continueCommand() {
	text := u.held.Bytes()
	isUpload := u.hasFile || mayBegin(text, applyMessage)
	switch {
	case u.verbatim, len(text) > maxHeld, !isUpload && !mayBegin(text, applyReserve):
		u.verbatim = true
		u.release()
	case isUpload && bytes.HasSuffix(text, []byte("\n")):
		u.beginFile()
		u.release()
	}
}

func mayBegin(text []byte, prefix string) bool {
	n := min(len(text), len(prefix))
	return string(text[:n]) == prefix[:n]
}

func (u *Uploader) endCommand() {
	args, isReserve := bytes.CutPrefix(u.held.Bytes(), []byte(applyReserve))
	if isReserve && !u.verbatim && !u.hasFile {
		u.reserve(string(args))
	}
	u.release()
	u.verbatim, u.hasFile = false, false
}

// reserve sends a command of its own. Mailboxes that were added to the client's would be searched for all its GUIDs.
func (u *Uploader) reserve(args string) {
	_, list, found := strings.CutLast(args, ") GUID (")
	if !found {
		return
	}
	partition, _, _ := strings.Cut(args, " ")
	guids, _, _ := strings.Cut(list, ")")
	r := u.policy.Reserve(partition, strings.Fields(guids))
	if len(r.GUIDs) == 0 {
		return
	}

	var names []string
	for _, name := range r.Mailboxes {
		names = append(names, fmt.Sprintf("{%d+}\r\n%s", len(name), name))
	}
	u.added.Add(1)
	fmt.Fprintf(u.out, "%s%s MBOXNAME (%s) GUID (%s))\r\n", applyReserve, partition, strings.Join(names, " "), strings.Join(r.GUIDs, " "))
}

// beginFile writes what precedes the header of a file, which stays held.
func (u *Uploader) beginFile() {
	m := fileHeader.FindSubmatch(u.held.Bytes())
	if m == nil {
		u.verbatim = true
		return
	}
	f := File{Partition: string(m[1]), GUID: string(m[2]), Size: u.scanner.skip}
	u.put(u.held.Next(u.held.Len() - len(m[0])))

	testSize, content := u.policy.Upload(f)
	tested := testSize > 0
	// A tested file begins a new command, because Cyrus never removes the earlier files of one that fails (dlist.c, dlist_parse).
	// The untested files after it stay in that command, so that Cyrus skips them too.
	if u.hasFile && tested {
		u.added.Add(1)
		u.put([]byte(")\r\n" + applyMessage))
	}
	if tested {
		u.putTestFile(f, testSize)
	}
	u.content, u.hasFile = content, true
}

// putTestFile uses f's GUID, so that f replaces it and gets its space (dlist.c, reservefile). If it cannot be written, Cyrus
// skips the rest of the command, including f (sync_support.c, sync_eatline).
func (u *Uploader) putTestFile(f File, size int64) {
	fmt.Fprintf(u.out, "%%{%s %s %d}\r\n", f.Partition, f.GUID, size)
	_, _ = io.CopyN(u.out, filler{rand.NewChaCha8([32]byte{})}, size) // Flush has the error
	u.put([]byte(" "))
}

// filler is random, so that a file system cannot compress it. It lacks the bytes that end a line or begin a literal.
type filler struct{ random io.Reader }

func (f filler) Read(p []byte) (int, error) {
	n, err := f.random.Read(p)
	for i, c := range p[:n] {
		if c == '\n' || c == '{' || c == '%' {
			p[i]++
		}
	}
	return n, err
}
