"""Real power cuts: brokers on ext4 and XFS, on drives that lose, reorder and tear what was not flushed.

| file | content |
| --- | --- |
| `drive.py` | the drive with its volatile write cache, served through FUSE |
| `disk.py` | a file system on that drive, in a mount namespace of its own |
| `site.py` | one node or three, each with a disk |
| `client.py` | raw requests to leaders and coordinators |
| `ledger.py` | what was acknowledged, and the comparison with what is read |
| `streams.py`, `transactions.py` | the parts of the load, each with its checks |
| `load.py` | runs these parts side by side |
| `rounds.py` | the story of one seed: load, cut, start, check |
| `stalls.py` | the same, with cuts while one of three disks stalls |
"""
