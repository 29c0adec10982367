// Uses the library of scripts/rocksdb without Rust: prints RocksDB's description of its checksum
// routine, and fails unless that routine agrees with the definition of CRC-32C.
#include <cstdint>
#include <cstdio>
#include <string>

namespace rocksdb::crc32c {
uint32_t Extend(uint32_t crc, const char* data, size_t length);
std::string IsFastCrc32Supported();
}  // namespace rocksdb::crc32c

// This function pulls in the code that calls LZ4.
extern "C" void* rocksdb_options_create();

int main() {
  std::string data;
  uint32_t expected = ~0u;
  for (uint32_t length = 1; length <= 10000; length++) {
    data.push_back(static_cast<char>(length * 2654435761u >> 24));
    expected ^= static_cast<uint8_t>(data.back());
    for (int bit = 0; bit < 8; bit++) expected = expected >> 1 ^ (expected & 1 ? 0x82f63b78 : 0);
    if (rocksdb::crc32c::Extend(0, data.data(), length) != ~expected) return 1;
  }
  std::puts(rocksdb::crc32c::IsFastCrc32Supported().c_str());
  return rocksdb_options_create() == nullptr;
}
