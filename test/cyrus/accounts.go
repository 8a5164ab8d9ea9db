package cyrus

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// sasldbs caches the contents of sasldb files by realm, password and accounts. Most rigs have the same, and running
// saslpasswd2 for each account costs about half a second of CPU time per rig.
var sasldbs sync.Map

// writeAccounts adds the rig's accounts to the node's sasldb, in the realm of its servername.
func (n *Node) writeAccounts() error {
	o := n.rig.options
	file, accounts := filepath.Join(n.dir, "conf/sasldb2"), append([]string{o.Admin, o.Proxy}, o.Users...)
	key := fmt.Sprintf("%q %q %q", n.Server, o.Password, accounts)
	_, err := os.Stat(file)
	fresh := err != nil
	if data, ok := sasldbs.Load(key); ok && fresh {
		return os.WriteFile(file, data.([]byte), 0o640)
	}
	for _, account := range accounts {
		cmd := exec.Command("saslpasswd2", "-p", "-c", "-f", file, "-u", n.Server, account)
		cmd.Stdin = strings.NewReader(o.Password)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("account %s: %w: %s", account, err, out)
		}
	}
	data, err := os.ReadFile(file)
	if err == nil && fresh {
		sasldbs.Store(key, data)
	}
	return err
}
