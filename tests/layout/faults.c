// A preloaded library that makes a server unwind through code that BOLT has rewritten. No input is
// known to do so. Each fault is an impossible result of a function of the C library.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>

#define ORIGINAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

// A Kafka response with the correlation id "trap" is reported as longer than it is, so the task
// that writes it panics.
static ssize_t excess(const char *data, size_t length) {
  return length >= 8 && memcmp(data + 4, "trap", 4) == 0 ? 1 << 20 : 0;
}

ssize_t send(int socket, const void *data, size_t length, int flags) {
  return ORIGINAL(send)(socket, data, length, flags) + excess(data, length);
}

ssize_t writev(int file, const struct iovec *parts, int count) {
  ssize_t added = count > 0 ? excess(parts->iov_base, parts->iov_len) : 0;
  return ORIGINAL(writev)(file, parts, count) + added;
}

// The text in $UNPARSABLE is not a number, so std::stoull throws in RocksDB's parser of options.
unsigned long long strtoull(const char *text, char **end, int base) {
  const char *unparsable = getenv("UNPARSABLE");
  if (!unparsable || strcmp(text, unparsable) != 0) return ORIGINAL(strtoull)(text, end, base);
  if (end) *end = (char *)text;
  return 0;
}
