// Murderctl is the operator's tool. It talks to one node's admin interface, by unix socket on the same
// host or by TCP, and the node finds whoever else is needed.
package main

import (
	"os"

	"murder/cmd/murderctl/commands"
	"murder/internal/release"
)

// version can be overridden by the linker.
var version = release.Version

func main() { os.Exit(commands.Main(version, os.Args[1:])) }
