package storage

import (
	"log/slog"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
)

// RaftDir is the directory of log and snapshots below the data directory.
const RaftDir = "raft"

// DataDir is where a node keeps what outlives its process.
type DataDir struct {
	Node    string // its id
	Path    string
	Log     *slog.Logger
	Library hclog.Logger // for what raft says of its snapshots
	// Exit ends the process when the disk fails.
	Exit func(code int, reason string)

	// For tests: something between raft and its log, how much room there is, and no file that takes some of it.
	Wrap      func(LogAndStable) LogAndStable
	SpaceOf   func(dir string) Space
	NoBallast bool
}

func (d *DataDir) LogFile() string { return filepath.Join(d.Path, RaftDir, "raft.db") }
