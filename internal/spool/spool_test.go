package spool

import (
	"bytes"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"testing"
)

func TestBufferReturnsEverySection(t *testing.T) {
	source := rand.NewChaCha8([32]byte{1})
	random, b := rand.New(source), &Buffer{Dir: t.TempDir()}
	defer b.Close()

	for range 3 {
		b.Reset()
		var want []byte
		for range 20 {
			part := make([]byte, random.IntN(bufferMemory/4))
			source.Read(part)
			if _, err := b.Write(part); err != nil {
				t.Fatal(err)
			}
			want = append(want, part...)

			start := random.IntN(len(want))
			end := start + random.IntN(len(want)-start+1)
			got, err := io.ReadAll(b.Section(int64(start), int64(end-start)))
			if err != nil || !bytes.Equal(got, want[start:end]) {
				t.Fatalf("bytes %d to %d of %d differ: %v", start, end, len(want), err)
			}
		}
		if got, err := io.ReadAll(b.Reader()); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the whole buffer differs: %v", err)
		}
	}
}

func TestTableOutgrowsMemory(t *testing.T) {
	table := &Table{Dir: t.TempDir()}
	defer table.Close()

	const keys = tableMemory + tableMemory/2 + 100 // the file grows once
	for i := range keys {
		table.Set(strconv.Itoa(i), uint32(i))
	}
	for i := 0; i < keys; i += 97 {
		table.Set(strconv.Itoa(i), table.Get(strconv.Itoa(i))+1)
	}

	for i := 0; i < keys; i += 97 {
		changed, next := table.Get(strconv.Itoa(i)), table.Get(strconv.Itoa(i+1))
		if changed != uint32(i+1) || next != uint32(i+1) {
			t.Fatalf("the keys %d and %d have %d and %d", i, i+1, changed, next)
		}
	}
	if got := table.Get("absent"); got != 0 || table.Err() != nil || len(table.memory) != tableMemory {
		t.Errorf("an absent key has %d, with %d keys in memory: %v", got, len(table.memory), table.Err())
	}
}

func TestTableReportsLostKeys(t *testing.T) {
	table := &Table{Dir: filepath.Join(t.TempDir(), "absent")}
	defer table.Close()

	for i := range tableMemory + 2 {
		table.Set(strconv.Itoa(i), 1)
	}
	if table.Err() == nil {
		t.Error("no error without a directory for the file")
	}
}
