package daemon

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
	"murder/fsm"
	"murder/internal/config"
)

// warnOfOldCluster says if this release would not serve in the running murderd's cluster.
func warnOfOldCluster(ctx context.Context, c *config.Config, w io.Writer) {
	s, err := localStatus(ctx, c.Admin.Socket)
	if err != nil { // murderd need not be running
		return
	}
	if err := status.CheckRollingUpgrade(s); err != nil {
		fmt.Fprintln(w, "warning:", err)
	}
}

// checkNewDefaults fails during an upgrade if this node relies on a default that is no longer that of 0.6.0.
func checkNewDefaults(ctx context.Context, c *config.Config, file string) error {
	if !c.Serves() && !c.Listens("socketmap") {
		return nil
	}
	status, err := localStatus(ctx, c.Admin.Socket)
	if upgrading := err == nil && status.ClusterID != "" && status.Version < fsm.Version8; !upgrading {
		return nil
	}

	var missing []string
	for key, advice := range changedDefaults(c, status) {
		if !config.Sets(file, key) {
			missing = append(missing, key+": "+advice)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	return fmt.Errorf("this release changes defaults that this node relies on; set these keys before you restart murderd:\n%s", strings.Join(missing, "\n"))
}

// changedDefaults returns the keys whose new default may affect this node, each with advice.
func changedDefaults(c *config.Config, status admin.Status) map[string]string {
	keys := map[string]string{}
	routes := slices.ContainsFunc(status.Nodes, func(n admin.NodeStatus) bool { // an MTA may query only one frontend until that fails
		return slices.ContainsFunc(n.Findings, func(f admin.Finding) bool { return f.Verdict == "no-domains" })
	})
	if routes && c.Listens("socketmap") && len(c.Socketmap.Domains) == 0 {
		keys["socketmap.domains"] = "an MTA routes mail by the socketmap: list all of the site's mail domains"
	}
	if c.Namespace.VirtDomains { // a directory or a group can name administrators too, so the file cannot rule them out
		keys["users.admin_scope"] = `"domain" lets an administrator of a virtual domain log in only for its users; "all" keeps the earlier rights`
	}
	for name, issuer := range c.Users.OIDC {
		if issuer.Name == "" {
			keys["users.oidc."+name+".name"] = "choose a claim that users cannot change; so far it was preferred_username"
		}
	}
	return keys
}
