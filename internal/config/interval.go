package config

import "time"

// Interval is a Duration that may be negative, which means never.
type Interval Duration

// Never reports whether the interval is negative.
func (i Interval) Never() bool { return i.Duration < 0 }

// UnmarshalText implements encoding.TextUnmarshaler.
func (i *Interval) UnmarshalText(text []byte) error {
	v, err := time.ParseDuration(string(text))
	if err != nil {
		return new(Duration).UnmarshalText(text) // for its message
	}
	i.Duration = v
	return nil
}

// MarshalText implements encoding.TextMarshaler.
func (i Interval) MarshalText() ([]byte, error) { return Duration(i).MarshalText() }

func (i Interval) String() string { return Duration(i).String() }
