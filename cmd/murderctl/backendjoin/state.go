package backendjoin

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"murder/internal/atomicfile"
	"murder/internal/mbox"
)

// These are not in the agent's directories, because its user must not be able to tell root which files to restore.
const (
	lockPath     = "/run/murder-join.lock"
	stateDir     = "/var/lib/murder-join"
	statePath    = stateDir + "/state.json"
	agentJournal = stateDir + "/agent-files.json"
	cyrusJournal = stateDir + "/cyrus-files.json"
)

// state lets an interrupted run continue.
type state struct {
	// Nonce and Password, for MUPDATE, are erased once Cyrus runs. The token then yields nothing, even on this host.
	Nonce     string `json:"nonce,omitempty"`
	Password  string `json:"password,omitempty"`
	UsedToken string `json:"used_token,omitempty"` // its ID

	Copy copyPosition `json:"copy,omitzero"`
	// CopyDue outlasts an interrupted wait for the leader's copy, which omits the seen state of shared folders.
	CopyDue bool `json:"copy_due,omitempty"`

	Leaving *leaveState `json:"leaving,omitempty"`
}

// copyPosition is how far an unfinished first copy has come.
type copyPosition struct {
	ReplicaIndex uint64    `json:"replica_index"`
	Through      mbox.Name `json:"through"`
}

func loadState() (s state, err error) {
	data, err := os.ReadFile(statePath)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}

	if err := json.Unmarshal(data, &s); err != nil {
		return s, fmt.Errorf("%s is corrupt (%w): delete it, and use a new token if the join was unfinished", statePath, err)
	}
	return s, nil
}

func (s state) save() error {
	if err := os.MkdirAll(stateDir, 0o700); err != nil {
		return err
	}
	_, err := atomicfile.Write(statePath, 0o600, func(w io.Writer) error { return json.NewEncoder(w).Encode(s) })
	return err
}
