package admin

import (
	"fmt"
	"strings"
)

// Capacity is how near a server is to its limits, as the leader knows it.
type Capacity struct {
	FileSystems []FileSystem `json:"file_systems,omitempty"`
	Processes   []Processes  `json:"processes,omitempty"`
}

// FileSystem holds some of Cyrus's directories. Without an agent, it is the sum of all partitions, and has no path.
type FileSystem struct {
	Disk
	Options       []string `json:"options"` // that name those directories in imapd.conf
	Path          string   `json:"path,omitempty"`
	InodesPercent int      `json:"inodes_percent,omitempty"` // that are in use
	DaysLeft      *float64 `json:"days_left,omitempty"`      // at the recent rate, if that is known
	Urgency       string   `json:"urgency,omitempty"`        // of doctor's warning, if there is one
}

// Processes compares the frontends' connections to a service with its maxchild. For a replica they are those to its backend.
type Processes struct {
	Service string `json:"service"`
	Needed  int    `json:"needed"`
	Limit   int    `json:"limit"`
}

// Outlook has the free space, and how long it lasts.
func (f FileSystem) Outlook() string {
	text := Size(f.FreeBytes) + " free"
	if f.InodesPercent > f.UsedPercent() {
		text += fmt.Sprintf(", but %d %% of the inodes used", f.InodesPercent)
	}

	switch {
	case f.DaysLeft == nil:
		return text + "; the days left are not known yet"
	case *f.DaysLeft < 1:
		return text + "; less than a day left at the recent rate"
	case *f.DaysLeft > 365:
		return text + "; over a year left at the recent rate"
	}
	return text + "; " + Count(int(*f.DaysLeft), "day") + " left at the recent rate"
}

func (f FileSystem) String() string {
	name := strings.Join(f.Options, ", ")
	if f.Path != "" {
		name += " (" + f.Path + ")"
	}
	return fmt.Sprintf("%s: %d %% used, %s", name, f.UsedPercent(), f.Outlook())
}

// Size writes a number of bytes in decimal units.
func Size(n uint64) string {
	value, unit := float64(n), 0
	units := []string{"bytes", "kB", "MB", "GB", "TB", "PB", "EB"}
	for ; value >= 999.5; unit++ {
		value /= 1000
	}
	if unit > 0 && value < 10 {
		return fmt.Sprintf("%.1f %s", value, units[unit])
	}
	return fmt.Sprintf("%.0f %s", value, units[unit])
}
