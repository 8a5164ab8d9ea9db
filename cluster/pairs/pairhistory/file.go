package pairhistory

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"

	"murder/cluster/admin"
	"murder/internal/atomicfile"
)

const maxFileSize = 4 << 20

func load(path string) (list []admin.PairHistory, err error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	if err := json.NewDecoder(io.LimitReader(f, maxFileSize)).Decode(&list); err != nil {
		return nil, err
	}
	return list, nil
}

// save writes nothing on a site without pairs.
func save(path string, list []admin.PairHistory) error {
	if len(list) == 0 {
		return nil
	}
	_, err := atomicfile.Write(path, 0o600, func(w io.Writer) error { return json.NewEncoder(w).Encode(list) })
	return err
}
