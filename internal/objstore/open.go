package objstore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"murder/internal/textfile"
)

// Options are what a bucket needs in addition to its location. A directory ignores them.
type Options struct {
	CredentialsFile string // in the format of ~/.aws/credentials; "" means the environment
	TempDir         string // where large uploads are spooled
}

var errLocation = errors.New("the repository must be a directory or s3://HOST/BUCKET/PREFIX, with the optional parameters " +
	"?region=NAME&ca_file=PATH or tls=off; credentials belong in credentials_file")

// Open returns the store at a directory, or at s3://HOST/BUCKET/PREFIX. It sends no request.
func Open(location string, o Options) (Store, error) {
	if location != "" && !strings.Contains(location, "://") && !strings.HasPrefix(location, "s3:") {
		return Dir(location), nil
	}

	// A URL that is wrong may contain a secret, so the error does not quote it.
	u, err := url.Parse(location)
	if err != nil || u.Scheme != "s3" || u.Host == "" || u.User != nil || u.Fragment != "" || strings.Contains(u.Path, "@") {
		return nil, errLocation
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errLocation
	}
	for key := range query {
		plain := key == "tls" && query.Get(key) == "off" && !query.Has("ca_file")
		if !plain && key != "region" && key != "ca_file" {
			return nil, errLocation
		}
	}

	creds, err := readCredentials(o.CredentialsFile)
	if err != nil {
		return nil, err
	}
	return openBucket(u, creds, o.TempDir)
}

// Versioned reports whether the store is a bucket, and whether that keeps replaced and deleted objects.
func Versioned(ctx context.Context, s Store) (versioned, isBucket bool, err error) {
	b, isBucket := s.(*bucket)
	if !isBucket {
		return false, false, nil
	}
	err = b.retry(ctx, "read the versioning of", "", func() error {
		config, err := b.client.GetBucketVersioning(ctx, b.name)
		versioned = config.Enabled()
		return err
	})
	return versioned, true, err
}

// readCredentials accepts only static keys. The library's providers would also run programs and query other servers.
func readCredentials(path string) (*credentials.Credentials, error) {
	get := os.Getenv
	advice := "set credentials_file, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	if path != "" {
		text, err := textfile.ReadSmall(path)
		if err != nil {
			return nil, fmt.Errorf("cannot read the S3 credentials: %w", err)
		}
		profile := defaultProfile(text)
		get = func(key string) string { return profile[key] }
		advice = path + " must set aws_access_key_id and aws_secret_access_key, in its only profile or in [default]"
	}

	id, secret := get("AWS_ACCESS_KEY_ID"), get("AWS_SECRET_ACCESS_KEY")
	if id == "" || secret == "" {
		return nil, errors.New("no S3 credentials: " + advice)
	}
	return credentials.NewStaticV4(id, secret, get("AWS_SESSION_TOKEN")), nil
}

// defaultProfile returns the only profile of a credentials file, or else [default], with its keys in upper case.
func defaultProfile(text []byte) map[string]string {
	profiles, name := map[string]map[string]string{}, "default"
	for _, line := range textfile.Lines(text) {
		key, value, isPair := strings.Cut(line, "=")
		switch {
		case line[0] == '[':
			name, _, _ = strings.Cut(line[1:], "]")
		case line[0] != ';' && isPair:
			if profiles[name] == nil {
				profiles[name] = map[string]string{}
			}
			profiles[name][strings.ToUpper(strings.TrimSpace(key))] = strings.Trim(value, " \t\"'")
		}
	}
	if len(profiles) == 1 {
		for _, only := range profiles {
			return only
		}
	}
	return profiles["default"]
}
