package flags

import (
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
)

// Size is a flag for a number of bytes, such as 256MiB, 256Mi, 1.5GB or 1048576.
type Size int64

// Set implements pflag.Value.
func (s *Size) Set(text string) error {
	bytes, err := humanize.ParseBytes(strings.TrimSpace(text))
	if err != nil || bytes > math.MaxInt64 || strings.Contains(text, ",") { // the parser would read 1,5GB as 15GB
		return errors.New("give a size like 256MiB or 1.5GiB")
	}
	*s = Size(bytes)
	return nil
}

// String implements pflag.Value.
func (s *Size) String() string { return strconv.FormatInt(int64(*s), 10) }

// Type implements pflag.Value.
func (*Size) Type() string { return "size" }
