package cyrus

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// debianScript shows a node's files at Debian's paths, in a private mount namespace. Only Cyrus's tools get the /usr of the
// node's release, which lacks the host's other programs.
const debianScript = `
mount --bind "$NODE/conf" /var/lib/cyrus
mount --bind "$NODE/spool" /var/spool/cyrus
mount --bind "$NODE/sieve" /var/spool/sieve
mount --bind "$NODE/imapd.conf.debian" /etc/imapd.conf
mount -t tmpfs run /run
mkdir -p "$RIG/backups" "$RIG/srv"
mount --bind "$RIG/backups" /var/backups
mount --rbind "$RIG/srv" /srv
cyrus() { unshare --mount sh -ec 'mount --bind "$RELEASE/usr" /usr; exec cyrus "$@"' sh "$@"; }
env() { unshare --mount sh -ec 'mount --bind "$RELEASE/usr" /usr; exec env "$@"' sh "$@"; }
`

// Shell runs a script as root, as if the node were the only Cyrus of a Debian host, and stops at the first failure.
// All nodes share /var/backups and /srv, which are "backups" and "srv" in the rig's directory.
func (n *Node) Shell(ctx context.Context, script string) (string, error) {
	debian := strings.NewReplacer(n.dir+"/conf\n", "/var/lib/cyrus\n", n.dir+"/spool\n", "/var/spool/cyrus\n", n.dir+"/sieve\n", "/var/spool/sieve\n")
	if err := os.WriteFile(filepath.Join(n.dir, "imapd.conf.debian"), []byte(debian.Replace(n.imapdConf())), 0o644); err != nil {
		return "", err
	}

	cmd := exec.CommandContext(ctx, "unshare", "--mount", "bash", "-e", "-o", "pipefail", "-c", debianScript+script)
	cmd.Dir = n.dir
	cmd.Env = append(os.Environ(), "NODE="+n.dir, "RIG="+n.rig.Dir, "RELEASE="+n.cyrus.root)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("on %s: %s: %w: %s", n.Name, script, err, out)
	}
	return string(out), err
}
