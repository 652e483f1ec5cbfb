package flags

import (
	"strconv"

	"github.com/raftlock/raftlock/internal/base/bytesize"
)

// Size is a flag for a number of bytes, such as 256MiB, 256Mi, 1.5GB or 1048576.
type Size int64

// Set implements pflag.Value.
func (s *Size) Set(text string) error {
	bytes, err := bytesize.Parse(text)
	if err != nil {
		return err
	}
	*s = Size(bytes)
	return nil
}

// String implements pflag.Value.
func (s *Size) String() string { return strconv.FormatInt(int64(*s), 10) }

// Type implements pflag.Value.
func (*Size) Type() string { return "size" }
