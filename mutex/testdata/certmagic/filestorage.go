// Package certmagic stands in for github.com/caddyserver/certmagic, so that the adapter in the
// guide is tested without that dependency.
package certmagic

import (
	"context"
	"errors"
)

// FileStorage has the lock methods of the real type. They fail, so an adapter must replace them all.
type FileStorage struct{}

func (*FileStorage) Lock(context.Context, string) error   { return errors.ErrUnsupported }
func (*FileStorage) Unlock(context.Context, string) error { return errors.ErrUnsupported }
func (*FileStorage) TryLock(context.Context, string) (bool, error) {
	return false, errors.ErrUnsupported
}
