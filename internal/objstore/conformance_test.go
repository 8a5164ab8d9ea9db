package objstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"
)

func TestDirectoryConforms(t *testing.T) {
	s, err := Open(t.TempDir(), Options{})
	must(t, err)
	conform(t, s, 20)

	if versioned, isBucket, err := Versioned(t.Context(), s); versioned || isBucket || err != nil {
		t.Errorf("Versioned: %v, %v, %v", versioned, isBucket, err)
	}
}

// conform checks the contract of Store on an empty store. It lists count objects.
func conform(t *testing.T, s Store, count int) {
	t.Run("absent", func(t *testing.T) {
		wantAbsent(t, s, "none/such")
		must(t, s.Delete(t.Context(), "none/such"))
		wantList(t, s, "none/")
	})

	t.Run("write and replace", func(t *testing.T) {
		const name = "sizes/2027-01-08T01:00:00Z a+b%2F&ü.age"
		for _, size := range []int{3 << 20, 0, 1} {
			data := noise(size)
			must(t, put(t.Context(), s, name, data))
			wantObject(t, s, name, data)
		}
		wantList(t, s, "sizes/", name)

		must(t, s.Delete(t.Context(), name))
		wantAbsent(t, s, name)
	})

	t.Run("abort", func(t *testing.T) {
		for _, commit := range []bool{true, false} {
			w, err := s.Create(t.Context(), "abort/object")
			must(t, err)
			fmt.Fprint(w, commit)
			if commit {
				must(t, w.Commit())
			}
			w.Abort()
			if !commit && w.Commit() == nil {
				t.Error("Commit succeeded after Abort")
			}
			wantObject(t, s, "abort/object", []byte("true"))
		}
		wantList(t, s, "abort/", "abort/object")
		must(t, s.Delete(t.Context(), "abort/object"))
	})

	t.Run("list", func(t *testing.T) { conformList(t, s, count) })
}

func conformList(t *testing.T, s Store, count int) {
	var names []string
	for i := range count {
		names = append(names, fmt.Sprintf("many/%d/%d", i%12, i))
	}
	neighbours := []string{"many-more/a", "many.json"}
	var writers errgroup.Group
	writers.SetLimit(4)
	for _, name := range slices.Concat(names, neighbours) {
		writers.Go(func() error { return put(t.Context(), s, name, []byte(name)) })
	}
	must(t, writers.Wait())

	wantList(t, s, "many/", names...)
	wantList(t, s, "", slices.Concat(names, neighbours)...)

	stop, calls := errors.New("stop"), 0
	err := s.List(t.Context(), "", func(string) error { calls++; return stop })
	if !errors.Is(err, stop) || calls != 1 {
		t.Errorf("after an error from each: %v, %d calls", err, calls)
	}

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.List(canceled, "", func(string) error { return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("a canceled listing looks complete: %v", err)
	}

	must(t, s.List(t.Context(), "many/", func(name string) error { return s.Delete(t.Context(), name) }))
	wantList(t, s, "", neighbours...)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func noise(size int) []byte {
	data := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func put(ctx context.Context, s Store, name string, data []byte) error {
	w, err := s.Create(ctx, name)
	if err != nil {
		return err
	}
	defer w.Abort()

	for chunk := range slices.Chunk(data, 64<<10) {
		if _, err := w.Write(chunk); err != nil {
			return err
		}
	}
	return w.Commit()
}

func get(ctx context.Context, s Store, name string) ([]byte, error) {
	r, err := s.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func wantObject(t *testing.T, s Store, name string, want []byte) {
	t.Helper()
	if got, err := get(t.Context(), s, name); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s differs: %d bytes of %d, %v", name, len(got), len(want), err)
	}
	if exists, err := s.Exists(t.Context(), name); !exists || err != nil {
		t.Errorf("Exists(%s): %v, %v", name, exists, err)
	}
}

func wantAbsent(t *testing.T, s Store, name string) {
	t.Helper()
	if _, err := get(t.Context(), s, name); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Open(%s): %v", name, err)
	}
	if exists, err := s.Exists(t.Context(), name); exists || err != nil {
		t.Errorf("Exists(%s): %v, %v", name, exists, err)
	}
}

func wantList(t *testing.T, s Store, prefix string, want ...string) {
	t.Helper()
	var got []string
	must(t, s.List(t.Context(), prefix, func(name string) error { got = append(got, name); return nil }))
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("List(%q) has %d names, want %d: %.200s", prefix, len(got), len(want), fmt.Sprint(got))
	}
}
