package provision

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// renameUser keeps the user's Sieve scripts. Cyrus 3.2 cannot move them if the new parent directory is missing, as in a new
// domain (user.c, user_renamesieve), and then deletes them (imapd.c, cmd_rename).
func (t *target) renameUser(ctx context.Context) error {
	c, r := t.client, &t.report
	if c.HasSieveFolders() {
		return c.Rename(ctx, r.Name, r.To)
	}

	meta, err := c.Meta(ctx, r.Name)
	if err != nil {
		return err
	}
	texts := make(map[string]string)
	for _, name := range meta.Scripts {
		texts[name], err = c.ScriptText(ctx, r.Name, meta, name)
		if err != nil {
			return err
		}
	}

	if err := c.Rename(ctx, r.Name, r.To); err != nil {
		return err
	}
	if err := t.restoreScripts(ctx, texts, meta.ActiveScript); err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("Sieve scripts may be lost (%v): have the user check their filters.", err))
	}
	return nil
}

// restoreScripts stores the scripts that the renamed user lacks. One that no longer compiles does not stop the others.
func (t *target) restoreScripts(ctx context.Context, texts map[string]string, active string) error {
	now, err := t.client.Meta(ctx, t.report.To)
	if err != nil {
		return err
	}

	user, _ := t.client.Namespace().Owner(t.report.To)
	for name, text := range texts {
		if !slices.Contains(now.Scripts, name) {
			err = cmp.Or(err, t.client.PutScript(ctx, user, name, text))
		}
	}
	if active != "" && active != now.ActiveScript {
		err = cmp.Or(err, t.client.ActivateScript(ctx, user, active))
	}
	return err
}
