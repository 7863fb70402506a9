"""A drive with a volatile write cache. This program serves it as a single file through FUSE, for a loop device.

A write is durable once a flush has followed it. When the power fails, each block that was written since the last flush is
stored, lost, or torn at the boundaries of its sectors, in any order. The program takes one byte for each `Order` on its
standard input, and ends when that is closed.

usage: drive.py FUSE_DESCRIPTOR IMAGE_DESCRIPTOR FILE_SYSTEM_UUID SEED
"""

import enum
import errno
import os
import random
import select
import struct
import sys
import time
import uuid

BLOCK, SECTOR = 4096, 512
MAX_WRITE = 1 << 16
SLOW_FLUSH_S = 0.3


class Order(bytes, enum.Enum):
    """What the drive is told. It answers CUT and RESTORE with a line."""

    # The power fails within moments, and the drive stops answering. The line has the numbers of lost and of torn blocks.
    CUT = b"c"
    # The drive answers again but stores nothing, so that killed processes can end and the file system can be unmounted.
    DRAIN = b"d"
    # The power is back as soon as the loop device has closed the file.
    RESTORE = b"r"
    # Each flush takes 0.3 s, or the drive answers nothing, until it is told to work again. A cut ends a hang.
    SLOW, HANG, WORK = b"s", b"h", b"w"
    # The block whose number follows in eight bytes cannot be read until it is written.
    SPOIL = b"b"


class Opcode(enum.IntEnum):
    """The requests of `linux/fuse.h` that matter here."""

    FORGET = 2
    GETATTR = 3
    OPEN = 14
    READ = 15
    WRITE = 16
    STATFS = 17
    RELEASE = 18
    FSYNC = 20
    FLUSH = 25
    INIT = 26
    INTERRUPT = 36
    BATCH_FORGET = 42


class Medium:
    """The durable content in the file `image`, and the cache in front of it."""

    def __init__(self, image: int, file_system: bytes, chance: random.Random) -> None:
        self.image, self.file_system, self.chance = image, file_system, chance
        self.size = os.fstat(image).st_size
        self.power_on()

    def power_on(self) -> None:
        self.unflushed: list[tuple[int, bytes]] = []
        self.has_power = True

    def read(self, position: int, size: int) -> bytes:
        content = bytearray(os.pread(self.image, size, position))
        for at, data in self.unflushed:
            start, end = max(at, position), min(at + len(data), position + size)
            if start < end:
                content[start - position:end - position] = data[start - at:end - at]
        return bytes(content)

    def write(self, position: int, data: bytes) -> None:
        self.unflushed.append((position, data))

    def flush(self) -> None:
        if self.has_power:
            for position, data in self.unflushed:
                os.pwrite(self.image, data, position)
            self.unflushed.clear()

    def power_off(self) -> tuple[int, int]:
        """Stores a random part of the cache. Returns how many blocks are lost, and how many are torn."""
        blocks = [block for position, data in self.unflushed for block in pieces(position, data, BLOCK)]
        self.chance.shuffle(blocks)
        share_lost, lost, torn = self.chance.choice([0.1, 0.5, 1.0]), 0, 0
        for position, data in blocks:
            if self.chance.random() < share_lost:
                lost += 1
            # Superblocks and the metadata of XFS carry the UUID. A file system does not promise to survive their tearing.
            elif self.chance.random() < 0.25 and self.file_system not in data:
                torn += 1
                for at, sector in pieces(position, data, SECTOR):
                    if self.chance.random() < 0.5:
                        os.pwrite(self.image, sector, at)
            else:
                os.pwrite(self.image, data, position)
        # The cache stays until the power is back, so that the file system finds what it has written while it is unmounted.
        self.has_power = False
        return lost, torn


def pieces(position: int, data: bytes, size: int) -> list[tuple[int, bytes]]:
    """A write, split at the multiples of `size` on the drive."""
    end = position + len(data)
    starts = [position, *range(position - position % size + size, end, size)]
    return [(start, data[start - position:stop - position]) for start, stop in zip(starts, [*starts[1:], end])]


class Server:
    """Answers the kernel's requests one at a time, and follows the orders."""

    def __init__(self, fuse: int, medium: Medium) -> None:
        self.fuse, self.medium = fuse, medium
        self.buffer = bytearray(MAX_WRITE + BLOCK)
        self.open_files = 0
        self.is_restoring = False
        # The power fails at that time, or earlier during a flush, when the cache is fullest.
        self.cut_at: float | None = None
        self.flushes_before_cut = 0
        self.behaviour = Order.WORK
        self.unreadable: set[int] = set()

    def run(self) -> None:
        while True:
            timeout = None if self.cut_at is None else max(0.0, self.cut_at - time.monotonic())
            ready, _, _ = select.select([sys.stdin] if self.behaviour is Order.HANG else [sys.stdin, self.fuse], [], [], timeout)
            if sys.stdin in ready:
                self.follow(next_order())
            elif self.cut_at is not None and time.monotonic() >= self.cut_at:
                self.cut()
            elif ready:
                self.serve()
            if self.is_restoring and not self.open_files:
                self.is_restoring = False
                self.medium.power_on()
                print(flush=True)

    def follow(self, order: Order) -> None:
        # A test that ends early takes back a cut that has not happened yet.
        self.cut_at = None
        if order is Order.CUT:
            self.cut_at = time.monotonic() + self.medium.chance.choice([0, 0.05, 0.05, 0.05])
            self.flushes_before_cut = self.medium.chance.randrange(3)
        self.is_restoring = order is Order.RESTORE
        if order is Order.SPOIL:
            self.unreadable.update(struct.unpack("<Q", os.read(sys.stdin.fileno(), 8)))
        elif order in (Order.SLOW, Order.HANG, Order.WORK):
            self.behaviour = order

    def cut(self) -> None:
        self.cut_at = None
        if self.behaviour is Order.HANG:
            self.behaviour = Order.WORK
        print(*self.medium.power_off(), flush=True)
        assert next_order() is Order.DRAIN

    def serve(self) -> None:
        try:
            request = bytes(memoryview(self.buffer)[:os.readv(self.fuse, [self.buffer])])
        except BlockingIOError:  # The kernel has withdrawn the request.
            return
        _length, opcode, unique = struct.unpack_from("<IIQ", request)
        if opcode in (Opcode.FORGET, Opcode.BATCH_FORGET, Opcode.INTERRUPT):
            return
        is_unreadable = self.hits_unreadable(opcode, request)
        body = None if is_unreadable else self.answer(opcode, request)
        error = errno.EIO if is_unreadable else errno.ENOSYS
        header = struct.pack("<IiQ", 16 + len(body or b""), -error if body is None else 0, unique)
        try:
            os.writev(self.fuse, [header, body or b""])
        except FileNotFoundError:  # Nobody waits for the answer any more.
            pass

    def hits_unreadable(self, opcode: int, request: bytes) -> bool:
        """Whether a read has to fail. A write mends the blocks that it touches."""
        if not self.unreadable or opcode not in (Opcode.READ, Opcode.WRITE):
            return False
        _handle, position, size = struct.unpack_from("<QQI", request, 40)
        hit = self.unreadable.intersection(range(position // BLOCK, -(-(position + size) // BLOCK)))
        if opcode == Opcode.WRITE:
            self.unreadable -= hit
        return bool(hit) and opcode == Opcode.READ

    def answer(self, opcode: int, request: bytes) -> bytes | None:
        """The body of the response, or None for a request that is not supported. A request has a header of 40 bytes."""
        medium = self.medium
        match opcode:
            case Opcode.WRITE:
                _handle, position, size = struct.unpack_from("<QQI", request, 40)
                medium.write(position, request[-size:])
                return struct.pack("<I4x", size)
            case Opcode.READ:
                _handle, position, size = struct.unpack_from("<QQI", request, 40)
                return medium.read(position, size)
            case Opcode.FSYNC:
                if self.cut_at is not None and medium.unflushed:
                    self.flushes_before_cut -= 1
                    if self.flushes_before_cut < 0:
                        self.cut()
                if self.behaviour is Order.SLOW:
                    time.sleep(SLOW_FLUSH_S)
                medium.flush()
                return b""
            case Opcode.OPEN:
                self.open_files += 1
                direct_io = 1
                return struct.pack("<8xI4x", direct_io)
            case Opcode.RELEASE:
                self.open_files -= 1
                return b""
            case Opcode.FLUSH:  # The kernel sends this when a descriptor is closed. It is not a flush of the cache.
                return b""
            case Opcode.GETATTR:
                valid_s, inode, mode, links = 86_400, 1, 0o100600, 1
                return struct.pack("<Q8x3Q36x2I12xI4x", valid_s, inode, medium.size, medium.size // SECTOR, mode, links, BLOCK)
            case Opcode.STATFS:
                return struct.pack("<40x3I28x", BLOCK, 255, BLOCK)
            case Opcode.INIT:
                version, big_writes, has_max_pages = (7, 28), 1 << 5, 1 << 22
                return struct.pack("<2I4xI4xI4xH34x", *version, big_writes | has_max_pages, MAX_WRITE, MAX_WRITE // BLOCK)
        return None


def next_order() -> Order:
    """Waits for an order. The program ends if there are no more."""
    return Order(os.read(sys.stdin.fileno(), 1) or sys.exit())


if __name__ == "__main__":
    os.set_blocking(int(sys.argv[1]), False)
    Server(int(sys.argv[1]), Medium(int(sys.argv[2]), uuid.UUID(sys.argv[3]).bytes, random.Random(sys.argv[4]))).run()
