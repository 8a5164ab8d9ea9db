package identity

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// Identity is the file that makes a data directory a member. It is written last when a node becomes
// one, so a directory without it never took part in anything.
type Identity struct {
	ClusterID string `json:"cluster_id"`
	NodeID    string `json:"node_id"`
	Role      Role   `json:"role"`
	// Peers are addresses of coordinators as last seen. A hint for a node that comes back elsewhere.
	Peers []string `json:"peers,omitempty"`
	// ClusterVersion is what the cluster spoke when last seen: a binary that is too old must not start.
	ClusterVersion uint32 `json:"cluster_version,omitempty"`
	// Epoch is how often the cluster has been recovered from a lost quorum.
	Epoch uint64 `json:"epoch,omitempty"`
	// RecoveredAt is the last entry that this coordinator had when the epoch began with it: all others must forget
	// what they have behind it.
	RecoveredAt uint64 `json:"recovered_at,omitempty"`
	// Damaged is why a coordinator must not start with these files any more.
	Damaged string `json:"damaged,omitempty"`
	// CloneOf is where the original was running when this directory was found to be a copy of a coordinator's.
	CloneOf string `json:"clone_of,omitempty"`
	// Diverged is that a majority of the voters has another copy than this coordinator (package compare).
	Diverged bool `json:"diverged,omitempty"`
	// DivergedAt is how far the copy was then, 0 if that is not known: a copy that begins with a snapshot of
	// later is another, for a copy that was found wrong keeps none.
	DivergedAt uint64 `json:"diverged_at,omitempty"`
	// ProbationEnds is set on the node that created the cluster. Until then it gives way to a cluster that claims it as a member.
	ProbationEnds time.Time `json:"probation_ends,omitzero"`
	// ClaimedBy is the host from which such a claim came. It outlasts the probation.
	ClaimedBy string `json:"claimed_by,omitempty"`
}

// Files of the data directory.
const (
	identityFile = "identity.json"
	CAFile       = "ca.pem"
	CAKeyFile    = "ca-key.pem"
	CertFile     = "node.pem" // with its endorsements and key
)

// Read returns nil and no error when the directory holds no membership yet.
func Read(dir string) (*Identity, error) {
	path := filepath.Join(dir, identityFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading identity: %w", err)
	}
	var id Identity
	if err := json.Unmarshal(data, &id); err != nil || id.ClusterID == "" || id.NodeID == "" || id.Role == "" {
		return nil, fmt.Errorf("identity file %s is corrupt: restore it, or empty the data directory and join again", path)
	}
	return &id, nil
}

func (id *Identity) Write(dir string) error {
	data, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}
	return WriteFile(filepath.Join(dir, identityFile), append(data, '\n'), 0o644)
}

// Discard ends the membership of a data directory. The next join replaces the other files.
func Discard(dir string) error {
	if err := os.Remove(filepath.Join(dir, identityFile)); err != nil {
		return fmt.Errorf("discarding the old membership: %w", err)
	}
	return syncDir(dir)
}

// MarkClone bars a copy of a coordinator from starting again, and reports whether it did. The copy lacks the votes and entries
// that the original has promised to keep. A learner promises nothing, so its copy may run once the original has stopped.
func (id *Identity) MarkClone(original string) bool {
	if id.Role == Coordinator {
		id.CloneOf = original
	}
	return id.CloneOf != ""
}

// Judged reports whether a copy that begins with the snapshot of an index is the one that was found wrong.
func (id *Identity) Judged(snapshot uint64) bool {
	return id.Diverged && (id.DivergedAt == 0 || snapshot <= id.DivergedAt)
}

// Check compares the membership in a data directory with how the node is configured.
func (id *Identity) Check(dir, node string, role Role) error {
	if id.NodeID != node {
		return fmt.Errorf("data directory %s belongs to node %q, but this node is configured as %q: correct the node id, or use an empty data directory and join", dir, id.NodeID, node)
	}
	if id.Role != role.Member() {
		return fmt.Errorf("data directory %s belongs to a %s, but this node is configured as %s: remove the node from the cluster, empty the directory and join again in the new role", dir, id.Role, role)
	}
	return nil
}

// WriteFile replaces a file so that a crash leaves either the old or the new content.
func WriteFile(path string, data []byte, mode os.FileMode) error {
	tmp, err := os.CreateTemp(filepath.Dir(path), ".tmp-")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	if _, err = tmp.Write(data); err == nil {
		err = tmp.Chmod(mode)
	}
	if err == nil {
		err = tmp.Sync()
	}
	if cerr := tmp.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = os.Rename(tmp.Name(), path)
	}
	if err == nil {
		err = syncDir(filepath.Dir(path))
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}
