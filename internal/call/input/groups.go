package input

import "strings"

// GroupStem follows the group's name in the locks of its instances and items.
const GroupStem = ":group:"

// IsGroupLock reports whether a name is that of a group's instance or item. A process can lose thousands
// of those at once. So logs and histories limit them separately, or they would crowd out all other locks.
func IsGroupLock(lock string) bool { return strings.Contains(lock, GroupStem) }
