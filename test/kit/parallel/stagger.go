package parallel

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"syscall"
	"time"
)

const (
	// turnSocket is a lock for all test processes. An abstract socket leaves no file, and ends with its process.
	turnSocket = "@murder-test-start"
	// The load is the mean of this many samples. They take long enough for the previous start to show in it.
	samples     = 10
	sampleEvery = 20 * time.Millisecond
	// busyPerCPU is the length of the run queue from which the machine counts as busy.
	busyPerCPU = 3
	// maxWait lets tests go on when the load is not theirs, or does not fall.
	maxWait = 5 * time.Second
)

// Stagger waits for this test's turn to start servers: one test at a time, when the machine has CPU time to spare.
// A start costs seconds of CPU time. When many coincide, the servers miss real timeouts: leaders step down, and backends
// count as hung. It returns at once on systems other than Linux.
func Stagger() {
	if _, err := runnable(); err != nil {
		return
	}
	tick := time.Tick(sampleEvery) // neither the lock nor the load signals a change
	lock, err := net.Listen("unix", turnSocket)
	for errors.Is(err, syscall.EADDRINUSE) {
		<-tick
		lock, err = net.Listen("unix", turnSocket)
	}
	if err != nil {
		return
	}
	defer lock.Close()
	for began := time.Now(); time.Since(began) < maxWait; {
		sum := 0
		for range samples {
			<-tick
			n, _ := runnable() // it has just worked
			sum += n
		}
		if sum < samples*busyPerCPU*runtime.NumCPU() {
			return
		}
	}
}

// runnable returns how many threads run or wait for a CPU: the fourth field in proc_loadavg(5).
func runnable() (n int, err error) {
	data, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return 0, err
	}
	var mean float64
	_, err = fmt.Sscanf(string(data), "%f %f %f %d/", &mean, &mean, &mean, &n)
	return n, err
}
