import Foundation
import Glibc
import LabSupport
import Testing

extension LabTests {
    /// The emulated line between two namespaces, measured with TCP over it.
    @Suite(.needs(.emulatedWAN)) struct PacketWANTests {
        /// Runs `body` on a line.
        static func withLine(
            _ line: Line, congestion: String? = nil, _ body: (PacketWAN) throws -> Void
        ) throws {
            let wan = try PacketWAN(line, congestion: congestion)
            defer { wan.remove() }
            try body(wan)
        }

        @Test(arguments: [("bbr", 0.0), ("bbr", 1.0), ("cubic", 0.0)])
        func aConnectionFillsTheLine(_ congestion: String, _ loss: Double) throws {
            let line = Line.wan(roundTrip: .milliseconds(80), megabits: 20, lossPercent: loss)
            try Self.withLine(line, congestion: congestion) { wan in
                let ends = try Transfer.connection(over: wan)
                defer { for end in [ends.home, ends.away] { close(end) } }
                #expect(Transfer.congestionControl(ends.home) == congestion)
                let rate = try Transfer.run(from: ends.home, to: ends.away, seconds: 3, warmUp: 2).megabitsPerSecond
                let counters = wan.counters(from: .home)
                // An idle machine reaches 19. The margins are for a busy one, and for what waited in the sockets.
                #expect((10...25).contains(rate), "\(rate) of 20 Mbit/s, \(counters)")
                if loss > 0 { #expect(counters.lost > 0) }
            }
        }

        @Test func cubicSuffersFromLoss() throws {
            let line = Line.wan(roundTrip: .milliseconds(80), megabits: 100, lossPercent: 0.5)
            try Self.withLine(line, congestion: "cubic") { wan in
                let ends = try Transfer.connection(over: wan)
                defer { for end in [ends.home, ends.away] { close(end) } }
                let result = try Transfer.run(from: ends.home, to: ends.away, seconds: 3, warmUp: 2)
                print("cubic, 0.5 % loss: \(Int(result.megabitsPerSecond)) of 100 Mbit/s")
                #expect(result.megabitsPerSecond < 40)
            }
        }

        @Test func theRoundTripIsAsAskedFor() throws {
            try Self.withLine(.wan(roundTrip: .milliseconds(80), megabits: 100)) { wan in
                let ends = try Transfer.connection(over: wan)
                defer { for end in [ends.home, ends.away] { close(end) } }
                var times: [Double] = []
                // The quickest counts: a busy machine adds to any one of them, and takes nothing off.
                while times.count < 100, times.min() ?? .infinity >= 83 {
                    let begin = Workload.now
                    var byte: UInt8 = 1
                    #expect(send(ends.home, &byte, 1, 0) == 1)
                    #expect(recv(ends.away, &byte, 1, 0) == 1)
                    #expect(send(ends.away, &byte, 1, 0) == 1)
                    #expect(recv(ends.home, &byte, 1, 0) == 1)
                    times.append((Workload.now - begin) * 1_000)
                }
                let best = times.min() ?? 0
                #expect(best >= 80 && best < 83, "round trips in ms: \(times)")
            }
        }

        @Test func aBlackHoleIsSilentAndEnds() throws {
            try Self.withLine(.wan(roundTrip: .milliseconds(10), megabits: 100)) { wan in
                let ends = try Transfer.connection(over: wan)
                defer { for end in [ends.home, ends.away] { close(end) } }
                wan.setBlackHole(true, from: .home)
                var byte: UInt8 = 7
                #expect(send(ends.home, &byte, 1, 0) == 1)
                #expect(!Transfer.isReadable(ends.away, within: .milliseconds(300)))
                #expect(wan.counters(from: .home).swallowed > 0)
                wan.setBlackHole(false, from: .home)
                // TCP sends again by itself.
                #expect(Transfer.isReadable(ends.away, within: .seconds(60)))
                #expect(recv(ends.away, &byte, 1, 0) == 1)
                #expect(byte == 7)
            }
        }

        @Test func congestionControlIsChosenForTheLine() throws {
            try Self.withLine(.ideal, congestion: "reno") { wan in
                for name in ["reno", "cubic"] {
                    try wan.setCongestion(name)
                    let ends = try Transfer.connection(over: wan)
                    defer { for end in [ends.home, ends.away] { close(end) } }
                    #expect(Transfer.congestionControl(ends.home) == name)
                    #expect(Transfer.congestionControl(ends.away) == name)
                }
                #expect(throws: LabError.self) { try wan.setCongestion("none-such") }
            }
        }
    }
}
