import NIOCore
import Testing

@testable import Proxy

@Suite struct TransientReadBufferAllocatorTests {
    @Test func growsWithFullReadsAndShrinksAfterManyShortOnes() {
        var reads = TransientReadBufferAllocator()
        #expect(reads.buffer(allocator: ByteBufferAllocator()).capacity == TransientReadBufferAllocator.firstBytes)
        var mayGrow = reads.record(actualReadBytes: 80)
        #expect(mayGrow && reads.bytes == TransientReadBufferAllocator.bytesMin)
        for _ in 0..<10 { mayGrow = reads.record(actualReadBytes: reads.bytes) }
        #expect(mayGrow && reads.bytes == TransientReadBufferAllocator.bytesMax)
        for _ in 1..<TransientReadBufferAllocator.shortReadsMax { mayGrow = reads.record(actualReadBytes: 100) }
        #expect(reads.bytes == TransientReadBufferAllocator.bytesMax)
        for _ in 0..<1_000 { mayGrow = reads.record(actualReadBytes: 100) }
        #expect(mayGrow && reads.bytes == TransientReadBufferAllocator.bytesMin)
    }

    /// What of a connection's buffers outlives their use.
    @Test func aPoolKeepsTheFirstBufferOnly() {
        var pool = NIOPooledRecvBufferAllocator(
            capacity: Int(ProxyBufferLimits.messagesPerRead), recvAllocator: ProxyBufferLimits.reads)
        for _ in 0..<5 {
            let (buffer, count) = pool.buffer(allocator: ByteBufferAllocator()) { $0.writeRepeatingByte(1, count: 100) }
            #expect(buffer.readableBytes == count)
            pool.record(actualReadBytes: count)
        }
        #expect(pool.count == 1)
        let (last, _) = pool.buffer(allocator: ByteBufferAllocator()) { $0.writeInteger(UInt8(1)) }
        #expect(last.capacity >= TransientReadBufferAllocator.bytesMin && last.readableBytes == 1)
    }
}
