// Package cyrustool writes the commands that an operator is told to run on a Cyrus server.
package cyrustool

import "strings"

// Prefix finds a tool on any host. Debian keeps most tools out of PATH, and only Debian has the wrapper "cyrus".
// RHEL and a build from source install them in sbin. With env, the line also works after sudo.
const Prefix = `env PATH="/usr/lib/cyrus/bin:$PATH" `

// Command returns a line for root's shell. args are shell words already. A tool that root starts switches to Cyrus's
// user by itself (Cyrus: global.c, cyrus_init).
func Command(tool string, args ...string) string {
	return Prefix + strings.Join(append([]string{tool}, args...), " ")
}
