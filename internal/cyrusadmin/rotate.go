package cyrusadmin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"murder/internal/mbox"
)

// RotateNames gives each folder the name of the next, and the last that of the first, as LocalRename would. All commands are sent
// at once, so a coordinator cannot fail between them. Cyrus refuses a name that is in use, so a refusal overwrites nothing.
func (c *Client) RotateNames(ctx context.Context, cycle []Folder) error {
	last := cycle[len(cycle)-1]
	parked := last
	parked.Name = SwapName(last)

	commands := []string{renameCommand(last, parked.Name)}
	for i, f := range slices.Backward(cycle[:len(cycle)-1]) {
		commands = append(commands, renameCommand(f, cycle[i+1].Name))
	}
	return c.applyAll(ctx, append(commands, renameCommand(parked, cycle[0].Name))...)
}

// SwapName returns the name that a folder has during RotateNames. It stays as close as its length allows, to keep the owner and
// the quota root. For a folder that has this name already, it returns the same.
func SwapName(f Folder) mbox.Name {
	leaf := mbox.Name(fmt.Sprintf("murder-swap-%.6x", sha256.Sum256([]byte(f.UniqueID))))
	_, local := f.Name.Split()
	domain := len(f.Name) - len(local)

	end := min(len(f.Name), SafeNameLen-len(leaf))
	for end > domain && f.Name[end-1] != '.' {
		end--
	}
	return f.Name[:end] + leaf
}

func renameCommand(f Folder, to mbox.Name) string {
	return fmt.Sprintf("SYNCAPPLY LOCAL_RENAME %%(OLDMBOXNAME %s NEWMBOXNAME %s PARTITION %s UIDVALIDITY %d)",
		quote(f.Name), quote(to), quote(f.Partition), f.UIDValidity)
}
