package cyrus

import (
	"fmt"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// keptLines bounds the memory of a collector; the file keeps all.
const keptLines = 20000

// marker is the datagram of flush. No log line looks like it.
const marker = "\x00flush"

// collector is the syslog of a rig: Cyrus speaks to syslog alone. Lines begin "node/program[pid]".
type collector struct {
	conn  *net.UnixConn
	file  *os.File
	mu    sync.Mutex
	lines []string
	tap   func(severity int, line string) // see Rig.MeasureLoad
	added chan struct{}                   // closed and replaced at every line

	flushing sync.Mutex
	self     net.Conn      // sends markers
	flushed  chan struct{} // has a value for each marker that was read; closed at the end
}

func newCollector(socket, file string) (*collector, error) {
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		return nil, err
	}
	conn.SetReadBuffer(1 << 20)
	if err := os.Chmod(socket, 0o666); err != nil {
		conn.Close()
		return nil, err
	}
	self, err := net.Dial("unixgram", socket)
	if err != nil {
		conn.Close()
		return nil, err
	}
	f, err := os.Create(file)
	if err != nil {
		conn.Close()
		self.Close()
		return nil, err
	}
	c := &collector{conn: conn, file: f, added: make(chan struct{}), self: self, flushed: make(chan struct{}, 1)}
	go c.run()
	return c, nil
}

// header is "<priority>Mon dd hh:mm:ss ".
var header = regexp.MustCompile(`^<(\d+)>(?:\w{3} [ \d]\d \d\d:\d\d:\d\d )?`)

func (c *collector) run() {
	defer close(c.flushed)
	buf := make([]byte, 64<<10)
	for {
		n, _, err := c.conn.ReadFromUnix(buf)
		if err != nil {
			return
		}
		if string(buf[:n]) == marker {
			c.flushed <- struct{}{}
			continue
		}
		line := strings.TrimRight(string(buf[:n]), "\n\x00")
		priority := 0
		if m := header.FindStringSubmatch(line); m != nil {
			priority, _ = strconv.Atoi(m[1]) // it has only digits
		}
		line = header.ReplaceAllString(line, "")
		c.mu.Lock()
		if c.tap != nil {
			c.tap(priority%8, line)
		}
		c.lines = append(c.lines, line)
		if len(c.lines) > keptLines {
			c.lines = append([]string(nil), c.lines[keptLines/2:]...)
		}
		close(c.added)
		c.added = make(chan struct{})
		c.mu.Unlock()
		fmt.Fprintf(c.file, "%s %s\n", time.Now().UTC().Format("15:04:05.000"), line)
	}
}

// flush waits until all lines that were logged before the call have been read. The socket keeps datagrams in order.
func (c *collector) flush() {
	c.flushing.Lock()
	defer c.flushing.Unlock()
	if _, err := c.self.Write([]byte(marker)); err == nil { // it fails once the collector is closed
		<-c.flushed
	}
}

// of returns the kept lines of one node, or of all if node is empty.
func (c *collector) of(node string) (lines []string, added <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.lines {
		if node == "" || strings.HasPrefix(l, node+"/") {
			lines = append(lines, l)
		}
	}
	return lines, c.added
}

func (c *collector) close() {
	c.conn.Close()
	c.self.Close()
	c.file.Close()
}
