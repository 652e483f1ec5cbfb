// The JSON of overview.View, as far as the page uses it.

interface View extends Table {
  state: string;
  summary: string;
  findings: Finding[];
  member: string;
  term: number;
  members: Member[];
  members_hidden?: boolean;
  mandate_left_seconds?: number;
  held: number;
  waiters: number;
  grants_per_second: number;
  expired_last_minute: number;
  counts_hidden?: boolean;
  history: LockHistory;
  instance_names?: Record<string, string>;
}

interface Table {
  locks: HeldLock[];
  matching: number;
  jobs?: Job[];
  matching_jobs?: number;
  groups?: Group[];
  matching_groups?: number;
  locks_error?: string;
  read_at?: string;
  search_note?: string;
}

interface Finding {
  level?: string;
  text: string;
  lock?: string;
  job?: string;
  advice?: string[];
  command?: string;
  risk?: string;
}

interface Member {
  name: string;
  role: string;
  answers: boolean;
  problem?: string;
  warnings?: string[];
  transition?: string;
  lag_entries: number | null;
  disk_seconds: number;
}

interface HeldLock {
  name: string;
  holder: string;
  holders: number;
  other_holders?: string[];
  token: string;
  since: string;
  held_seconds: number;
  left_seconds: number;
  waiters: number;
  queue?: { client: string; caller?: string; priority: number; waited_seconds: number }[];
  lead?: boolean;
  caller?: string;
  stuck?: boolean;
  gave_up?: number;
  last_gave_up?: string[];
  in_full?: boolean;
  process?: string;
  metadata?: Record<string, string>;
  outside_search?: boolean;
}

interface Job {
  name: string;
  schedule: string;
  running_on?: string;
  running_seconds?: number;
  attempt?: number;
  next?: string;
  overdue_seconds: number;
  last_success?: string;
  last_failure?: string;
  last_error?: string;
  failures_in_a_row?: number;
  paused?: boolean;
  run_requested?: boolean;
  gave_up?: string;
  ahead_seconds?: number;
  history?: Attempt[];
  skipped?: number;
  last_skipped?: string;
  other_schedule?: string;
  run_twice_by_a_client?: boolean;
}

interface Attempt {
  due: string;
  instance: string;
  duration_ms: number;
  result: string;
  error?: string;
  request?: string;
}

interface Group {
  name: string;
  leader?: string;
  items: number;
  unowned: number;
  lists_differ?: boolean;
  instances: { id: string; items: number; gone?: boolean }[];
}

interface LockHistory {
  since?: string;
  until?: string;
  contended?: Contention[];
  events?: PastEvent[];
  matching_events?: number;
  events_note?: string;
  notes?: string[];
}

interface Contention {
  name: string;
  waits: number;
  timed_out: number;
  cancelled: number;
  total_wait_seconds: number;
  longest_wait_seconds: number;
  longest_hold_seconds: number;
  longest_holder?: string;
  wait_seconds_by_minute: number[];
}

interface PastEvent {
  time: string;
  kind: string;
  lock?: string;
  holder?: string;
  caller?: string;
  token?: string;
  reason: string;
  more?: number;
}
