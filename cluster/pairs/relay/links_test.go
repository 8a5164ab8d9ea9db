package relay

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"testing"

	"github.com/pjbgf/sha1cd"

	"murder/internal/csync"
)

// store uploads a file to user.kim on the partition p, and returns its GUID.
func (l *linker) store(text []byte) []string {
	return l.storeAs(fmt.Sprintf("%x", sha1.Sum(text)), text)
}

func (l *linker) storeAs(guid string, text []byte) []string {
	l.follow(csync.Request{Kind: "APPLY RESERVE"})
	content := l.read(csync.File{Partition: "p", GUID: guid, Size: int64(len(text))})
	for piece := range slices.Chunk(text, 7) {
		content.Write(piece)
	}
	l.follow(csync.Request{Kind: "APPLY MESSAGE"})
	l.follow(csync.Request{Kind: "APPLY MAILBOX", Mailbox: "user.kim"})
	return []string{guid}
}

func TestLinksStayOnTheirPartition(t *testing.T) {
	l := newLinker(&linkCache{}, "be2")
	guids := l.store([]byte("Received: x" + sessionHeader + "s1\r\n\r\n"))
	if l.Reserve("q", guids).GUIDs != nil || newLinker(l.cache, "be4").Reserve("p", guids).GUIDs != nil {
		t.Error("the file is offered to another partition or replica")
	}

	r := l.Reserve("p", append(guids, "unknown"))
	if !slices.Equal(r.GUIDs, guids) || !slices.Equal(r.Mailboxes, []string{"user.kim"}) {
		t.Errorf("reserved %+v", r)
	}
	if got := l.sessionsIn([]byte("%(UID 1 GUID " + guids[0] + ") %(UID 2 GUID 12")); !slices.Equal(got, []string{"s1"}) {
		t.Errorf("deliveries: %q", got)
	}
}

// For a colliding file, sha1cd returns a sum that is not the GUID. Its own tests show that with real collisions.
func TestFileWithAnotherSumIsNotLinked(t *testing.T) {
	l := newLinker(&linkCache{}, "be2")
	guid := fmt.Sprintf("%x", sha1.Sum([]byte("one text")))
	if r := l.Reserve("p", l.storeAs(guid, []byte("another text"))); r.GUIDs != nil {
		t.Errorf("reserved %+v", r)
	}

	hash := l.read(csync.File{}).(*fileCheck).hash
	if _, ok := hash.(sha1cd.CollisionResistantHash); !ok {
		t.Errorf("%T does not detect collisions", hash)
	}
}
