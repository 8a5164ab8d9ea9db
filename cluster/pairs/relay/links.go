package relay

import (
	"bytes"
	"encoding/hex"
	"hash"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/pjbgf/sha1cd"

	"murder/internal/csync"
	"murder/internal/mbox"
)

// A backend stores one file for all recipients of a delivery. But sync_client looks for a message only among the same user's
// mailboxes on the replica (sync_support.c, sync_reserve_partition), and so uploads it for each recipient. The relay caches where
// each upload went, and makes sync_server look there too, which then creates a hard link.
//
// A stale entry only costs an upload: sync_server checks the file's SHA-1 against the GUID (reserve_folder). It copies a file
// that it cannot link (util.c, cyrus_copyfile).

const (
	// maxLinks is how many files a generation of the linkCache holds, for all replicas.
	maxLinks = 1 << 15
	// maxHeader covers the header fields that lmtpd adds.
	maxHeader = 2048
)

// fileKey has the partition, because a link cannot cross file systems.
type fileKey struct {
	replica         mbox.Server
	partition, guid string
}

// storedFile is where a replica should have a file.
type storedFile struct {
	mailbox string
	session string // of its delivery, if any
}

// linkCache has the files that were uploaded or linked last.
type linkCache struct {
	mu    sync.Mutex
	files recent[fileKey, storedFile]
}

func (l *linkCache) put(key fileKey, f storedFile) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files.put(key, f, maxLinks)
}

func (l *linkCache) get(key fileKey) (storedFile, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f, ok := l.files.get(key)
	if ok {
		l.files.put(key.clone(), f, maxLinks)
	}
	return f, ok
}

// clone keeps a key from holding the whole command in memory.
func (k fileKey) clone() fileKey {
	return fileKey{k.replica, strings.Clone(k.partition), strings.Clone(k.guid)}
}

// linker follows the files of a session.
type linker struct {
	cache   *linkCache
	replica mbox.Server

	uploaded map[fileKey]string // the session IDs of files whose mailbox has not been named yet
	reserved map[string]string  // the session IDs of the files that it has reserved for the current user, by GUID

	// reserving is set if the current user's batch has a RESERVE, or a feeder may have withheld one. A first copy has none, so
	// hashing its files would gain nothing.
	reserving bool
}

func newLinker(cache *linkCache, replica mbox.Server) *linker {
	return &linker{cache: cache, replica: replica, uploaded: map[fileKey]string{}, reserved: map[string]string{}}
}

// Reserve implements csync.UploadPolicy.
func (l *linker) Reserve(partition string, guids []string) (r csync.Reservation) {
	for _, guid := range guids {
		f, ok := l.cache.get(fileKey{l.replica, partition, guid})
		if !ok {
			continue
		}
		r.Mailboxes, r.GUIDs = append(r.Mailboxes, f.mailbox), append(r.GUIDs, guid)
		if f.session != "" && len(l.reserved) < maxUploads {
			l.reserved[strings.Clone(guid)] = f.session
		}
	}

	slices.Sort(r.Mailboxes)
	r.Mailboxes = slices.Compact(r.Mailboxes)
	return r
}

// follow takes a complete command. Uploads are followed by their mailbox (sync_support.c, update_mailbox_once).
func (l *linker) follow(r csync.Request) {
	switch {
	case r.Kind == "APPLY MESSAGE":
		return
	case r.Kind == "APPLY MAILBOX" && r.Mailbox != "":
		for key, session := range l.uploaded {
			l.cache.put(key, storedFile{r.Mailbox, session})
		}
	case r.Kind == "APPLY RESERVE", r.Kind == "GET MAILBOXES":
		l.reserving = true
	case r.Kind == "RESTART", r.Kind == "GET USER":
		l.reserving = false
		clear(l.reserved)
	}
	clear(l.uploaded)
}

// sessionsIn returns the deliveries that were reserved, and have a record in some bytes of an APPLY MAILBOX.
func (l *linker) sessionsIn(data []byte) (sessions []string) {
	const guidSize = 2 * sha1cd.Size
	for len(l.reserved) > 0 {
		_, data, _ = bytes.Cut(data, []byte(" GUID "))
		if len(data) < guidSize {
			break
		}
		if session, ok := l.reserved[string(data[:guidSize])]; ok {
			sessions = append(sessions, session)
		}
	}
	return sessions
}

// read returns a writer for the content of an upload.
func (l *linker) read(f csync.File) io.Writer {
	if !l.reserving || len(l.uploaded) >= maxLinks {
		return io.Discard
	}
	return &fileCheck{linker: l, key: fileKey{l.replica, f.Partition, f.GUID}, left: f.Size, hash: sha1cd.New()}
}

// fileCheck offers a file for links unless another content can have its GUID. SHA-1 collisions can be constructed, but sha1cd
// recognizes either file of such a pair, and returns a different sum for it.
type fileCheck struct {
	linker *linker
	key    fileKey
	left   int64
	hash   hash.Hash
	header []byte
}

func (f *fileCheck) Write(data []byte) (int, error) {
	f.hash.Write(data)
	f.header = append(f.header, data[:min(len(data), maxHeader-len(f.header))]...)
	f.left -= int64(len(data))

	if f.left == 0 && hex.EncodeToString(f.hash.Sum(nil)) == f.key.guid {
		f.linker.uploaded[f.key], _ = cutSession(f.header)
	}
	return len(data), nil
}
