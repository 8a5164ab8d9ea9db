package backendjoin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"murder/internal/cyrusconf/merge"
	"murder/internal/fileplan"
	"murder/internal/syncwatch"
)

const (
	// memoryPerProcess is twice an imapd's own memory. The other half is for the page cache, the other services and the agent.
	memoryPerProcess = 8 << 20
	filesPerProcess  = 100 // with mapped files, which also count against fs.file-max
	otherProcesses   = 700 // the limits of the other services, with Debian's NNTP and HTTP
	// Below leastMaxChild, the frontends' cached connections alone could fill the service.
	leastMaxChild, mostMaxChild = 100, 100_000
)

// hostLimits are what the kernel and systemd allow Cyrus. LimitNOFILE is not among them: it applies to each process, and the
// master has no descriptor for each child (master.c, service_create).
type hostLimits struct{ memory, processes, files int64 }

func readHostLimits(ctx context.Context, unit string) hostLimits {
	file := func(path string) string {
		text, _ := os.ReadFile(path) // each exists on only some hosts
		return string(text)
	}
	slice := unitProperty(ctx, unit, "Slice")
	property := func(name string) string { return unitProperty(ctx, unit, name) + " " + unitProperty(ctx, slice, name) }

	var kib int64
	_, _ = fmt.Sscanf(file("/proc/meminfo"), "MemTotal: %d", &kib) // without it, the other limits decide

	// The root of the control groups has limits only in a container.
	return hostLimits{
		memory: lowest(fmt.Sprint(kib<<10), property("MemoryMax"), property("MemoryHigh"),
			file("/sys/fs/cgroup/memory.max"), file("/sys/fs/cgroup/memory/memory.limit_in_bytes")),
		processes: lowest(property("TasksMax"), property("LimitNPROCSoft"), file("/sys/fs/cgroup/pids.max"),
			file("/proc/sys/kernel/pid_max"), file("/proc/sys/kernel/threads-max")),
		files: lowest(file("/proc/sys/fs/file-max")),
	}
}

// lowest returns the smallest positive number in the texts. It skips words such as "max" and "infinity".
func lowest(texts ...string) int64 {
	least := int64(math.MaxInt64)
	for word := range strings.FieldsSeq(strings.Join(texts, " ")) {
		if n, err := strconv.ParseInt(word, 10, 64); err == nil && n > 0 {
			least = min(least, n)
		}
	}
	return least
}

// chooseMaxChild interprets --maxchild.
func chooseMaxChild(flag string, host hostLimits) (merge.MaxChild, error) {
	fits, why := host.memory/memoryPerProcess, fmt.Sprintf("for %d MiB of memory", host.memory>>20)
	if n := max(host.processes-otherProcesses, host.processes/2); n < fits {
		fits, why = n, fmt.Sprintf("for a limit of %d processes (TasksMax, LimitNPROC or the kernel's)", host.processes)
	}
	if n := host.files / filesPerProcess; n < fits {
		fits, why = n, fmt.Sprintf("for a limit of %d open files (fs.file-max)", host.files)
	}
	fits = min(max(fits/100*100, leastMaxChild), mostMaxChild)
	if flag == "" || flag == "auto" {
		return merge.MaxChild{Value: int(fits), Why: why, Raise: flag == "auto"}, nil
	}

	n, err := strconv.Atoi(flag)
	if err != nil || n < leastMaxChild || n > mostMaxChild {
		return merge.MaxChild{}, fmt.Errorf("--maxchild %.40q: want auto, or a number from %d to %d", flag, leastMaxChild, mostMaxChild)
	}
	return merge.MaxChild{Value: n, Why: fmt.Sprintf("as requested; auto would give %d, %s", fits, why), Exact: true}, nil
}

// planReload avoids the restart if only maxchild changes: the server is busiest when its limit must rise.
func (j *Join) planReload(ctx context.Context) error {
	pid, _ := strconv.Atoi(unitProperty(ctx, j.o.Unit, "MainPID")) // 0 unless it runs
	if j.o.Print || !j.running || j.cluster != nil || len(j.merged.Files) == 0 || j.cyrusPlan.Interrupted() || !syncwatch.CanReload(pid) {
		return nil
	}

	host := j.host
	host.MaxChild.Raise, host.MaxChild.Exact = false, false
	rest, err := j.conf.Merge(j.want, host)
	if err != nil {
		return err
	}
	plan, err := fileplan.New(cyrusJournal, slices.Concat(j.ownFiles, rest.Files))
	if err == nil && plan.Empty() {
		j.reloadPID = pid
	}
	return err
}

// reloadCyrus has the master read cyrus.conf again. Its processes finish their sessions (master.c, reread_conf).
func (j *Join) reloadCyrus(context.Context) error {
	err := j.cyrusPlan.Apply()
	if err == nil {
		err = syscall.Kill(j.reloadPID, syscall.SIGHUP)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("reloading Cyrus: %w", err), j.cyrusPlan.Restore())
	}
	return j.cyrusPlan.Commit()
}
