package backendjoin

import (
	"errors"
	"os"
	"testing"
)

func TestDeleteSecret(t *testing.T) {
	for mode, kept := range map[os.FileMode]bool{0o640: false, 0o666: true} {
		dir := t.TempDir()
		secret, conf := dir+"/secret", dir+"/murderd.toml"
		if err := errors.Join(os.WriteFile(secret, nil, 0o600), os.WriteFile(conf, nil, 0o600), os.Chmod(conf, mode)); err != nil {
			t.Fatal(err)
		}

		for range 2 {
			if err := deleteSecret(secret, conf); (err != nil) != kept || exists(secret) != kept {
				t.Errorf("with a configuration of mode %o: error %v, kept %v", mode, err, exists(secret))
			}
		}
	}
}
