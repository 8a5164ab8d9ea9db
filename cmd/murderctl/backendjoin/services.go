package backendjoin

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/cyrusconf"
	"murder/internal/cyrushost"
	"murder/internal/sleep"
	"murder/internal/tlsconf"
)

const (
	agentUnit = "murderd"
	// greetTimeout allows for Cyrus's lookup of the client's name while a name server is down.
	greetTimeout = 15 * time.Second
)

func systemctl(ctx context.Context, verb, unit string) error {
	_, err := cyrushost.Run(ctx, "", "systemctl", verb, "--", unit)
	return err
}

// unitProperty returns "" on a host without systemd.
func unitProperty(ctx context.Context, unit, name string) string {
	value, err := cyrushost.Run(ctx, "", "systemctl", "show", "--value", "-p", name, "--", unit)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(value)
}

func isActive(ctx context.Context, unit string) bool {
	return unitProperty(ctx, unit, "ActiveState") == "active"
}

func restart(ctx context.Context, unit string) error {
	_ = systemctl(ctx, "reset-failed", unit) // clears the start limit; it fails for a unit that has never run
	return systemctl(ctx, "restart", unit)
}

func (j *Join) startAgent(ctx context.Context) error {
	if err := j.agentPlan.Apply(); err != nil {
		return errors.Join(err, j.agentPlan.Restore())
	}
	if err := cmp.Or(j.agentPlan.Commit(), systemctl(ctx, "enable", agentUnit)); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, j.o.StartTimeout)
	defer cancel()
	if j.agentToken != "" {
		if err := restart(ctx, agentUnit); err != nil { // its file may have been corrected since the last attempt
			return err
		}
		if _, err := admin.JoinCluster.Call(ctx, j.o.Agent, admin.JoinRequest{Token: j.agentToken, Timeout: time.Minute}); err != nil {
			return fmt.Errorf("the agent has not joined, so Cyrus was not changed: %w; check that this host's cluster ports "+
				"(7401 and 7402 by default) are open, its name in /etc/hosts, and cluster.advertise and node.id in the agent's murderd.toml", err)
		}
	}
	return j.o.AwaitAgent(ctx)
}

func (j *Join) configureCyrus(ctx context.Context) error {
	if err := j.suspendFailover(ctx, j.restartLimit()); err != nil {
		return err
	}

	err := j.cyrusPlan.Apply()
	if err == nil {
		err = j.startCyrus(ctx)
	}
	if ctx.Err() != nil { // the next run continues, and can still restore the files
		return ctx.Err()
	}
	if err != nil {
		return j.rollBack(context.WithoutCancel(ctx), err)
	}

	j.resuspendFailover(ctx, noticeTime)
	for _, backup := range j.cyrusPlan.Backups() {
		j.say("  kept %s", backup)
	}
	if err := cmp.Or(systemctl(ctx, "enable", j.o.Unit), j.cyrusPlan.Commit()); err != nil {
		return err
	}
	if j.cluster != nil {
		j.state.UsedToken = j.cluster.Token.ID
	}
	j.state.Nonce, j.state.Password = "", ""
	return j.state.save()
}

func (j *Join) rollBack(ctx context.Context, cause error) error {
	cause = fmt.Errorf("starting Cyrus with the new files failed: %w; see journalctl -u %s and the mail log, "+
		"or raise --start-timeout if Cyrus is only slow", cause, j.o.Unit)
	wasRunning := j.running || j.cyrusPlan.Interrupted() // the interrupted run may have stopped it
	if err := j.cyrusPlan.Restore(); err != nil {
		j.resuspendFailover(ctx, 0)
		return fmt.Errorf("%w\nRestoring the old files FAILED too: %w", cause, err)
	}
	if !wasRunning {
		j.resuspendFailover(ctx, 0)
		return errors.Join(cause, systemctl(ctx, "stop", j.o.Unit), errors.New("the old files are restored"))
	}

	j.resuspendFailover(ctx, j.restartLimit()) // it is left to expire, because the old files may have other ports
	err := restart(ctx, j.o.Unit)
	sleep.For(ctx, time.Second) // systemd does not wait for the master to read its files
	if err != nil || !isActive(ctx, j.o.Unit) {
		j.resuspendFailover(ctx, 0)
		return fmt.Errorf("%w\nThe old files are restored, but Cyrus is DOWN: it does not start with them either", cause)
	}
	return fmt.Errorf("%w\nThe old files are restored, and Cyrus was restarted with them", cause)
}

// startCyrus waits for a greeting, because the master also stays up when its services cannot start.
func (j *Join) startCyrus(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, j.o.StartTimeout)
	defer cancel()
	if err := restart(ctx, j.o.Unit); err != nil {
		return err
	}

	for {
		sleep.For(ctx, time.Second/2)
		err := j.greeting(ctx, "localhost")
		if err != nil {
			err = j.greeting(ctx, j.Site.Host)
		}
		active := isActive(ctx, j.o.Unit)

		switch {
		case ctx.Err() != nil:
			return fmt.Errorf("no IMAP greeting on port %s within --start-timeout %v", j.want.Listen.IMAP, j.o.StartTimeout)
		case !active:
			return errors.New("its master has exited")
		case err == nil:
			return nil
		}
		j.progress("waiting for Cyrus: %v", err)
	}
}

func (j *Join) greeting(ctx context.Context, host string) error {
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(host, j.want.Listen.IMAP))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { socket.Close() })

	conn := socket
	if j.want.TLS.Mode == cyrusconf.TLSImplicit {
		conn = tls.Client(socket, tlsconf.Unverified("")) // nothing is sent, and the check verifies it
	}
	line, err := bufio.NewReader(io.LimitReader(conn, 64<<10)).ReadString('\n')
	if err == nil && !strings.HasPrefix(line, "* OK") {
		return fmt.Errorf("it greets with %.200q", line)
	}
	return err
}
