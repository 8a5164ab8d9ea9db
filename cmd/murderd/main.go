// Murderd is the daemon: a coordinator that keeps the mailbox map, a frontend that serves mail
// clients from a copy of it, both, or an agent beside a Cyrus backend.
package main

import (
	"os"

	"murder/cmd/murderd/daemon"
	"murder/internal/release"
)

// version can be overridden by the linker.
var version = release.Version

func main() { os.Exit(daemon.Main(version, os.Args[1:])) }
