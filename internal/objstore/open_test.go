package objstore

import (
	"errors"
	"strings"
	"testing"
)

func TestInvalidLocations(t *testing.T) {
	options := Options{CredentialsFile: file(t, testCredentials)}
	for _, location := range []string{
		"", "s3:localhost/mail", "s3://localhost", "s3:///mail", "https://localhost/mail", "s3://id:SECRET@localhost/mail",
		"s3://id:SEC/RET@localhost/mail", "s3://localhost:1/mail@localhost/mail", "s3://localhost/mail/../other", "s3://localhost/mail//a",
		"s3://localhost/mail#a", "s3://localhost/mail?tls=on", "s3://localhost/mail?tls=off&ca_file=a", "s3://localhost/mail?key=SECRET",
	} {
		if _, err := Open(location, options); !errors.Is(err, errLocation) {
			t.Errorf("%q: %v", location, err)
		}
	}
}

func TestCredentials(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "environment")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "key")
	t.Setenv("AWS_SESSION_TOKEN", "")
	const pair = "aws_access_key_id = id\naws_secret_access_key = SECRET/+=#\n"

	for path, want := range map[string]string{
		"":                          "environment key ",
		file(t, "[default]\n"+pair): "id SECRET/+=# ",
		file(t, "[backup]\n"+pair):  "id SECRET/+=# ",
		file(t, "\uFEFF[default]\r\n"+strings.ReplaceAll(pair, "\n", " \r\n")):                "id SECRET/+=# ",
		file(t, "[default] # ours\n"+pair+";aws_access_key_id=old\n[b]\naws_access_key_id=b"): "id SECRET/+=# ",
		file(t, "AWS_ACCESS_KEY_ID=\"a\"\nAWS_SECRET_ACCESS_KEY='b'\nAWS_SESSION_TOKEN=c"):    "a b c",
		file(t, "[a]\n"+pair+"[b]\n"+pair):                                                    "",
		file(t, "[default]\naws_secret_access_key = SECRET"):                                  "",
		file(t, "SECRET"):       "",
		t.TempDir() + "/absent": "",
	} {
		creds, err := readCredentials(path)
		if want == "" {
			if err == nil || !strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "SECRET") {
				t.Errorf("%s: %v", path, err)
			}
			continue
		}
		must(t, err)
		v, err := creds.GetWithContext(nil)
		if got := v.AccessKeyID + " " + v.SecretAccessKey + " " + v.SessionToken; got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}

	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	if _, err := Open("s3://localhost/mail", Options{}); err == nil || !strings.Contains(err.Error(), "credentials_file") {
		t.Errorf("without credentials: %v", err)
	}
}
