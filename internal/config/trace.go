package config

import "time"

// Trace limits a frontend's delivery records on disk.
type Trace struct {
	Keep    Duration `toml:"keep" doc:"How long the records are kept on disk. 0s removes the files, and keeps only the latest records, in memory."`
	MaxSize int64    `toml:"max_size" doc:"Maximum size of the files, in bytes. Beyond it, the oldest records are removed."`
}

func (c Trace) validate(k *checker) {
	if c.Keep.Duration != 0 && (c.Keep.Duration < time.Hour || c.Keep.Duration > 366*24*time.Hour) {
		k.add("trace.keep", "", "%s is out of range: want 1h to 8784h (a year), or 0s for no files", c.Keep)
	}

	const least, most int64 = 16 << 20, 64 << 30
	if c.MaxSize < least || c.MaxSize > most {
		k.add("trace.max_size", `for no files, set trace.keep = "0s"`,
			"%d is out of range: want %d (16 MiB) to %d (64 GiB)", c.MaxSize, least, most)
	}
}
