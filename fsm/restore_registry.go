package fsm

import "io"

// ReadBackendRegistry returns a view that has only the backend registry of a snapshot. It needs no memory for the map.
func ReadBackendRegistry(r io.Reader) (*View, error) {
	b, done, err := openSnapshot(r)
	if err != nil {
		return nil, err
	}
	defer done()

	l := loader{m: New(), b: b}
	_, err = readFirst(b)
	for err == nil && b.open != sectionTrailer {
		if b.more {
			b.buf = b.buf[:0]
			err = b.block()
			continue
		}
		err = b.next()
		if err == nil && b.open == sectionBackends {
			err = l.rows()
		}
	}
	if err != nil {
		return nil, err
	}
	return l.m.View(), nil
}
