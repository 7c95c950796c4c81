"""A trial in which a household uses the features of a small pool together. The auditor checks it like any other.

| Module | Job | To extend the test |
|---|---|---|
| `story` | The phases of a round: quotas fill, machines go off, the pool fills and empties. | Add a function to `PHASES`. |
| `disaster` | After the last round, cuts the power and restores the off-site copy. | Add a fault before the second copy. |
| `members` | The users and programs, who send requests all the time. | Add a member to `move_in`, or a habit to one. |
| `programs` | The members that hold files open in a mount, and the bytes that the pool owes them. | Add a class to `install`. |
| `calls` | The process that makes the system calls of one such program. | Add a function to `CALLS`. |
| `doors` | A client for each entrance. | Add a class with the verbs that the entrance has. |
| `referee` | Checks the time and the reason of each answer. | Add a row to `LIMIT_SECONDS`, or a reason. |
| `resources` | Checks that memory and descriptors level off. | Have `Resources.watch` measure another process. |
| `memory_log` | Records the memory of all nodes and mounts over time, and judges the second hour. | Add a process to `_pids` in `trial`. |
| `trial` | Sets the pool up, plays the rounds, and says when the pool has settled. | Add a condition to `_unsettled`. |
"""
