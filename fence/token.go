package fence

import "strconv"

// ParseToken parses a fencing token, for example from a header or stored metadata. It accepts only
// decimal numbers from 1 to 9223372036854775807 without a sign, spaces or leading zeros, as written
// by strconv.FormatInt. Otherwise it returns [ErrInvalidToken].
func ParseToken(text string) (int64, error) {
	token, err := strconv.ParseInt(text, 10, 64)
	if err != nil || token < 1 || text[0] < '1' || text[0] > '9' {
		return 0, invalidToken(text)
	}
	return token, nil
}
