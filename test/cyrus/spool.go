package cyrus

import (
	"fmt"
	"os/exec"
	"path/filepath"
)

// SpoolState is the condition of the file system with a node's default partition.
type SpoolState string

// The states that SetSpool takes.
const (
	SpoolWorking  SpoolState = "working"
	SpoolFull     SpoolState = "full"
	SpoolReadOnly SpoolState = "read-only"
	SpoolGone     SpoolState = "gone" // not mounted: Cyrus finds an empty directory that root owns
)

// Cyrus's processes have private mounts, so every state is mounted before they start, and a link selects one.
const (
	mountSpoolScript = `
mount -t tmpfs -o mode=755,uid=cyrus spool "$spool"
mkdir -p "$states/read-only" "$states/gone"
mount --bind -o ro "$spool" "$states/read-only"
ln -s "$spool" "$states/working"
ln -s "$spool" "$states/full"
ln -s working "$states/current"
`
	// A tmpfs cannot shrink below its contents, which may be growing.
	setSpoolScript = `
rm -f "$spool/filler"
mount -o remount,size=50% "$spool"
if [ "$state" = full ]; then
	mount -o remount,size=$(($(df -k --output=used "$spool" | tail -n 1) + 8192))k "$spool"
	head -c 64M /dev/zero >"$spool/filler" || true
fi
test -d "$states/$state"
ln -s "$state" "$states/next"
mv -T "$states/next" "$states/current"
`
	unmountSpoolScript = `umount --lazy "$states/read-only" "$spool"`
)

// MountMemory moves all of a new node's files into memory. The test needs its own mount namespace.
func (n *Node) MountMemory() error {
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "mode=755", "node", n.dir).CombinedOutput(); err != nil {
		return fmt.Errorf("mounting %s: %w: %s", n.dir, err, out)
	}
	n.inMemory = true
	return n.configure()
}

// MountSpool gives a new node's default partition its own file system, in memory. The test needs its own mount namespace.
func (n *Node) MountSpool() error {
	n.spoolStates = filepath.Join(n.rig.Dir, n.Name+"-spool")
	if err := n.spoolScript(mountSpoolScript, SpoolWorking); err != nil {
		return err
	}
	return n.writeConf()
}

// SetSpool changes the file system of MountSpool, also while Cyrus runs. The test still finds the files below Dir.
func (n *Node) SetSpool(state SpoolState) error { return n.spoolScript(setSpoolScript, state) }

func (n *Node) spoolScript(script string, state SpoolState) error {
	if n.spoolStates == "" {
		return fmt.Errorf("%s has no file system for its spool: call MountSpool first", n.Name)
	}

	cmd := exec.Command("sh", "-ec", "spool=$1 states=$2 state=$3\n"+script, "sh", n.dir+"/spool", n.spoolStates, string(state))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("setting the spool of %s to %s: %w: %s", n.Name, state, err, out)
	}
	return nil
}

// defaultPartition is the path by which Cyrus reaches the spool.
func (n *Node) defaultPartition() string {
	if n.spoolStates != "" {
		return n.spoolStates + "/current"
	}
	return n.dir + "/spool"
}
