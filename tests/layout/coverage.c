// A preloaded library that records which functions of an x86-64 program run. It puts a breakpoint
// at the start of each, and removes it at the first call. All processes share the table $COVERAGE.
#define _GNU_SOURCE
#include <fcntl.h>
#include <link.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

enum { BREAKPOINT = 0xcc, PAGE = 4096 };

// The table is sorted by address.
struct function {
  uint64_t address, has_run;
};

static struct function *functions;
static size_t count;
static uint8_t *base, *first_bytes;

static int compare(const void *code, const void *function) {
  const uint8_t *start = base + ((const struct function *)function)->address;
  return ((const uint8_t *)code > start) - ((const uint8_t *)code < start);
}

static void on_breakpoint(int signal, siginfo_t *info, void *context) {
  uint8_t *code = (uint8_t *)--((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP];
  struct function *function = bsearch(code, functions, count, sizeof *functions, compare);
  if (!function) abort();
  function->has_run = 1;
  *code = first_bytes[function - functions];
}

__attribute__((constructor)) static void set_breakpoints(void) {
  int table = open(getenv("COVERAGE"), O_RDWR | O_CLOEXEC);
  off_t size = lseek(table, 0, SEEK_END);
  functions = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, table, 0);
  if (functions == MAP_FAILED) abort();
  count = size / sizeof *functions;
  first_bytes = malloc(count);
  base = (uint8_t *)_r_debug.r_map->l_addr;

  uint64_t start = functions[0].address / PAGE * PAGE, end = functions[count - 1].address + 1;
  if (mprotect(base + start, end - start, PROT_READ | PROT_WRITE | PROT_EXEC) != 0) abort();
  struct sigaction action = {.sa_sigaction = on_breakpoint, .sa_flags = SA_SIGINFO};
  sigaction(SIGTRAP, &action, NULL);
  for (size_t index = 0; index < count; index++) {
    first_bytes[index] = base[functions[index].address];
    base[functions[index].address] = BREAKPOINT;
  }
}
