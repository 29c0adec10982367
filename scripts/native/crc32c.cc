// Selects RocksDB's checksum routine at run time, which RocksDB does not do on x86-64.
// scripts/rocksdb compiles RocksDB's crc32c.cc twice, into the two namespaces below.
#include <cpuid.h>

#include "util/crc32c.h"

namespace rocksdb {

namespace crc32c_portable {
uint32_t Extend(uint32_t crc, const char* data, size_t length);
uint32_t Crc32cCombine(uint32_t first, uint32_t second, size_t second_length);
}  // namespace crc32c_portable

namespace crc32c_sse42 {
uint32_t Extend(uint32_t crc, const char* data, size_t length);
}

namespace crc32c {

static bool HasInstructions() {
  unsigned eax, ebx, ecx, edx;
  return __get_cpuid(1, &eax, &ebx, &ecx, &edx) && (ecx & bit_SSE4_2) && (ecx & bit_PCLMUL);
}

static const auto extend = HasInstructions() ? crc32c_sse42::Extend : crc32c_portable::Extend;

uint32_t Extend(uint32_t crc, const char* data, size_t length) { return extend(crc, data, length); }

uint32_t Crc32cCombine(uint32_t first, uint32_t second, size_t second_length) {
  return crc32c_portable::Crc32cCombine(first, second, second_length);
}

// RocksDB writes this to its log when it opens a database.
std::string IsFastCrc32Supported() {
  return extend == crc32c_sse42::Extend ? "Supported on x86" : "Not supported on x86";
}

}  // namespace crc32c
}  // namespace rocksdb
