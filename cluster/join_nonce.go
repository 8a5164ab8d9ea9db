package cluster

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"murder/cluster/peer/identity"
)

const nonceFile = "join-nonce"

// joinNonce returns the secret that lets this host, and no other, repeat an interrupted join with a used-up token. It is saved
// before the first request, because the interruption may be a crash.
func joinNonce(dataDir string) (string, error) {
	path := filepath.Join(dataDir, nonceFile)
	saved, err := os.ReadFile(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return string(saved), err
	}

	nonce := rand.Text()
	return nonce, identity.WriteFile(path, []byte(nonce), 0o600)
}
