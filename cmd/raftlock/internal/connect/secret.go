package connect

import (
	"os"
	"strings"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/base/parse"
	"github.com/raftlock/raftlock/internal/base/secret"
)

// SecretVariable has the text of the secret. It counts only if no flag or other variable says how to
// secure the connections.
const SecretVariable = "RAFTLOCK_SECRET"

// RemovedVariable is set for a command under a lock if SecretVariable was removed from its environment.
const RemovedVariable = "RAFTLOCK_SECRET_REMOVED"

const secretRemoved = "the outer raftlock command removed RAFTLOCK_SECRET from the environment: set RAFTLOCK_SECRET_FILE instead, or pass --secret-file"

// UsesSecretVariable reports whether the secret comes from SecretVariable.
func (c *Flags) UsesSecretVariable() bool {
	return c.secretFile == "" && !c.asksForTLS() && !c.insecure && parse.Unquote(os.Getenv(SecretVariable)) != ""
}

// ReadSecret reads and checks the file of --secret-file. Without a file, it reads SecretVariable.
func ReadSecret(file string) (text string, keys *secret.Keyring, err error) {
	switch text = parse.Unquote(os.Getenv(SecretVariable)); {
	case file == "" && text == "" && os.Getenv(RemovedVariable) != "":
		return "", nil, exit.Misuse(secretRemoved)
	case file == "" && text == "":
		return "", nil, exit.Misuse("--secret-file is required, or the variable %s", SecretVariable)
	case file == "":
		if keys, err = secret.Parse(text); err != nil {
			return "", nil, exit.Misuse("environment variable %s: %w", SecretVariable, err)
		}
		return text, keys, nil
	case strings.Contains(file, secret.Prefix): // the error of the file system would repeat it
		return "", nil, exit.Misuse("--secret-file takes the name of a file, not the secret itself")
	}
	content, err := os.ReadFile(file)
	if err == nil {
		keys, err = secret.Parse(string(content))
	}
	if err != nil {
		return "", nil, exit.Misuse("--secret-file: %w", err)
	}
	return string(content), keys, nil
}

// setSecret lets a client connect as an instance does.
func (c *Flags) setSecret(cfg *client.Config) error {
	if c.insecure || c.ca != "" || c.cert != "" || c.key != "" || c.server != "" {
		return exit.Misuse("--secret-file cannot be used with --ca, --cert, --key, --server-name or --insecure")
	}
	_, keys, err := ReadSecret(c.secretFile)
	if err != nil {
		return err
	}
	cfg.TLS = keys.TLS()
	source, err := c.Certificates(cfg)
	if err != nil {
		return err
	}
	cfg.DialOptions, cfg.Stream = []grpc.DialOption{grpc.WithTransportCredentials(source.Credentials(nil))}, client.StreamOn
	return nil
}
