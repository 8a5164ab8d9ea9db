package cyrussync

import (
	"context"
	"slices"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A quota root above a user, such as a domain's, also limits other users, so each backend keeps its own. XFER does not:
// it overwrites such a root at the target, and deletes one that the source lacks (Cyrus: sync_support.c, sync_do_user_quota).

// rootsAbove returns the quota roots that can apply to a user's folders without being the user's own.
func rootsAbove(inbox mbox.Name, folders []cyrusadmin.Folder) []mbox.Name {
	_, local := inbox.Split()
	domain := inbox[:len(inbox)-len(local)] // with its "!", as Cyrus names a domain's root
	roots := []mbox.Name{domain + "user"}
	if domain != "" {
		roots = append(roots, domain)
	}
	for _, f := range folders {
		if f.QuotaRoot != "" && strings.HasPrefix(string(inbox), string(f.QuotaRoot)) && f.QuotaRoot != inbox && !slices.Contains(roots, f.QuotaRoot) {
			roots = append(roots, f.QuotaRoot)
		}
	}
	return roots
}

func quotasAbove(ctx context.Context, c *cyrusadmin.Client, inbox mbox.Name, folders []cyrusadmin.Folder) (quotas []cyrusadmin.Quota, err error) {
	for _, root := range rootsAbove(inbox, folders) {
		q, err := c.QuotaLimits(ctx, root)
		if err != nil {
			return nil, at(c, err)
		}
		if q.Root != "" {
			quotas = append(quotas, q)
		}
	}
	return quotas, nil
}

// addQuotasAbove gives the target those roots above a user that only the source has. It must precede the copy: a new
// domain root does not apply to existing folders (Cyrus: mboxlist.c, mboxlist_setquotas).
func (p *Pair) addQuotasAbove(ctx context.Context, inbox mbox.Name, folders []cyrusadmin.Folder) error {
	quotas, err := quotasAbove(ctx, p.Source, inbox, folders)
	for _, want := range quotas {
		got, err := p.Target.QuotaLimits(ctx, want.Root)
		if err == nil && got.Root == "" {
			err = p.Target.SetQuotaLimits(ctx, want)
		}
		if err != nil {
			return at(p.Target, err)
		}
	}
	return err
}

// ResetsQuota predicts RestoreQuotas's result: whether a user without a quota root comes below one at the target.
func (p *Pair) ResetsQuota(ctx context.Context, inbox cyrusadmin.Folder) (bool, error) {
	if inbox.QuotaRoot != "" {
		return false, nil
	}
	quotas, err := quotasAbove(ctx, p.Target, inbox.Name, nil)
	return len(quotas) > 0, err
}

// RestoreQuotas undoes what an XFER has done to the target's roots above the user. recreated means that one had been
// deleted, so its usage starts at zero.
func (p *Pair) RestoreQuotas(ctx context.Context, before Summary) (recreated bool, err error) {
	for _, want := range before.TargetQuotas {
		got, err := p.Target.QuotaLimits(ctx, want.Root)
		if err == nil && got != want {
			recreated, err = recreated || got.Root == "", p.Target.SetQuotaLimits(ctx, want)
		}
		if err != nil {
			return recreated, at(p.Target, err)
		}
	}
	return recreated, nil
}
