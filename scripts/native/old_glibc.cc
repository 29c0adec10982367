// Debian 12's static C++ library and unwinder each call one function that glibc 2.34 lacks. These
// definitions let the release build run on RHEL 9, Amazon Linux 2023 and Ubuntu 22.04.
#include <dlfcn.h>
#include <link.h>
#include <unistd.h>

#include <cstdint>
#include <cstdlib>

extern "C" uint32_t arc4random() noexcept {
  uint32_t value;
  if (getentropy(&value, sizeof value) != 0) std::abort();
  return value;
}

#ifdef DLFO_STRUCT_HAS_EH_DBASE
// The unwinder reads only the address of the unwind tables.
extern "C" int _dl_find_object(void* address, dl_find_object* result) noexcept {
  *result = {};
  result->dlfo_map_start = address;
  auto visit = [](dl_phdr_info* object, size_t, void* data) -> int {
    auto* found = static_cast<dl_find_object*>(data);
    auto offset = reinterpret_cast<ElfW(Addr)>(found->dlfo_map_start) - object->dlpi_addr;
    bool contains = false;
    found->dlfo_eh_frame = nullptr;
    for (auto* it = object->dlpi_phdr; it != object->dlpi_phdr + object->dlpi_phnum; it++) {
      if (it->p_type == PT_LOAD) contains |= offset - it->p_vaddr < it->p_memsz;
      if (it->p_type == PT_GNU_EH_FRAME)
        found->dlfo_eh_frame = reinterpret_cast<void*>(object->dlpi_addr + it->p_vaddr);
    }
    return contains;
  };
  return dl_iterate_phdr(visit, result) ? 0 : -1;
}
#endif
