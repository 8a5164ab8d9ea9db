package commands

import (
	"context"
	"fmt"
	"strings"
	"text/template"

	"github.com/spf13/cobra"

	"murder/cluster/admin"
	"murder/cluster/migration/cutover"
	"murder/cmd/murderctl/output"
)

func newMigrateRedirect(c *ctl) *cobra.Command {
	return &cobra.Command{
		Use: "redirect", Short: "Print firewall rules that redirect backends to this cluster", Args: cobra.NoArgs,
		Long: "Use this if mupdate_server is an IP address, or a name that you cannot change. The rules send new\n" +
			"connections from the old master's host to the coordinators, and leave open connections alone. The\n" +
			"command only prints the rules, and how to undo them.",
		Example: "  murderctl migrate redirect",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.unasked(c.ask(cmd, func(ctx context.Context, client *admin.Client) error {
				m, err := admin.GetMigration.Do(ctx, client)
				if err != nil {
					return err
				}
				if m.Phase == admin.PhaseNone {
					return codedError{fmt.Errorf("this cluster follows no old master, so redirected writes would not reach it: run murderctl migrate follow first"), 1}
				}
				s, err := client.Status(ctx)
				if err != nil {
					return err
				}
				r, err := cutover.Redirect(ctx, m.Master, s.Nodes)
				if err != nil {
					return codedError{err, 1}
				}
				var text strings.Builder
				if err := redirectPage.Execute(&text, r); err != nil {
					return err
				}
				t := output.Table{Foot: strings.TrimSpace(text.String())}
				if output.Format(c.format) == output.PlainFormat {
					t.Row(t.Foot)
				}
				return c.show(cmd, r, t)
			}))
		},
	}
}

var redirectPage = template.Must(template.New("").Parse(`# 1. On every coordinator, below [mupdate] in murderd.toml; then restart them, one after the other:
proxies = ["{{.Master}}"]

# 2. On the old master's host, as root: a relay that tells the coordinators who connects.
apt-get install haproxy
cat >/etc/haproxy/haproxy.cfg <<'END'
{{.Relay}}END
systemctl restart haproxy

# 3. There, too: from now on new connections come here, and open ones stay.
nft -f - <<'END'
{{.Rules}}END

# Back: new connections go to the old master again,
{{index .Back 0}}
# and an hour later, when no backend uses the relay any more:
{{index .Back 1}}
`))
