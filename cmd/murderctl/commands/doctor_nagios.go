package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"murder/cluster/admin"
	"murder/cmd/murderctl/output"
	"murder/internal/config"
)

// pluginTimeout expires before check_nrpe's default of 10 seconds, so that the alert has our explanation.
const pluginTimeout = 8 * time.Second

// runPlugin is doctor -o nagios. It always returns an exitCode.
func (c *ctl) runPlugin(cmd *cobra.Command) error {
	if !cmd.Flags().Changed("timeout") {
		c.timeout = pluginTimeout
	}
	result := c.checkSite(cmd)
	fmt.Fprint(cmd.OutOrStdout(), result)
	return exitCode(result.State)
}

func (c *ctl) checkSite(cmd *cobra.Command) output.PluginResult {
	if c.timeout <= 0 {
		return output.PluginResult{State: output.PluginUnknown, Summary: fmt.Sprintf("--timeout %v: want a positive duration", c.timeout)}
	}

	var health admin.SiteHealth
	query := func(ctx context.Context, client *admin.Client) (err error) {
		health, err = admin.GetSiteHealth.Do(ctx, client)
		return err
	}
	err := c.ask(cmd, query)
	if errors.Is(err, fs.ErrPermission) && c.addr == config.DefaultSocket { // a monitoring user
		c.addr = config.Default(config.Coordinator).Admin.Listen
		err = c.ask(cmd, query)
	}

	if err != nil {
		return c.pluginFailure(err)
	}
	return output.SiteResult(health)
}

// pluginFailure reports a node that is down or hangs as CRITICAL: all coordinators may be. The Monitoring Plugins Development
// Guidelines ("Plugin Return Codes") reserve UNKNOWN for invalid arguments and the plugin's own failures.
func (c *ctl) pluginFailure(err error) output.PluginResult {
	const checkNode = "On that host, run systemctl status murderd. If it is running, set --addr to its admin.listen"
	refusal, responded := errors.AsType[*admin.Error](err)
	disconnected := errors.As(err, new(*net.OpError)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)

	r := output.PluginResult{State: output.PluginUnknown, Summary: err.Error()}
	switch {
	case errors.Is(err, fs.ErrPermission), errors.As(err, new(*net.AddrError)):
		r.Hint = "Set --addr to the node's admin.listen"
	case errors.Is(err, context.DeadlineExceeded):
		r.State, r.Summary, r.Hint = output.PluginCritical, fmt.Sprintf("no response from %s within %v", c.addr, c.timeout), checkNode
	case disconnected:
		r.State, r.Hint = output.PluginCritical, checkNode
	case responded && refusal.Code == http.StatusNotFound:
		r.Summary, r.Hint = c.addr+" does not offer this check", "Upgrade that node to 0.6.0 or later, or correct --addr"
	}
	return r
}

// wantsNagios finds -o nagios even in a command line that cobra stops parsing earlier.
func wantsNagios(args []string) bool {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	flags.BoolP("help", "h", false, "")
	format := flags.StringP("output", "o", "", "")
	_ = flags.Parse(args) // cobra reports the errors
	return output.Format(*format) == output.NagiosFormat
}

// pluginNotRun reports an invalid command line as UNKNOWN. err is nil after --help, which must not count as OK.
func pluginNotRun(stdout io.Writer, err error) int {
	if err != nil {
		summary, _, _ := strings.Cut(err.Error(), "\n")
		fmt.Fprint(stdout, output.PluginResult{State: output.PluginUnknown, Summary: summary,
			Hint: "Usage: murderctl doctor -o nagios [--addr HOST:PORT] [--timeout TIME]"})
	}
	return int(output.PluginUnknown)
}
