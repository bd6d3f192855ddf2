/*
 * Collects the writable variables of which each simulated process needs its own copy; see lib/check/os/README.md.
 * The patterns leave out .data.rel.ro, which never changes.
 */
SECTIONS
{
    .processes : ALIGN(64)
    {
        node_data = .;
        */raftkv-node/*.o(.data .data.rel .data.rel.local .bss)
        . = ALIGN(64);
        ctl_data = .;
        */raftkv-ctl/*.o(.data .data.rel .data.rel.local .bss)
        *.a:credentials.o(.data .data.rel .data.rel.local* .bss*)
        *.a:*_options.o(.data .data.rel .data.rel.local* .bss*)
        . = ALIGN(64);
        etcd_data = .;
        */raftkv-etcd/*.o(.data .data.rel .data.rel.local .bss)
        . = ALIGN(64);
        library_data = .;
        *.a:budget.o(.bss*)
        *.a:check.o(.bss*)
        *.a:clock.o(.bss*)
        *.a:curl_setup.o(.bss*)
        *.a:names.o(.bss*)
        *.a:opt.o(.bss*)
        *.a:program.o(.bss*)
        *.a:restart.o(.bss*)
        *.a:sum_list.o(.bss*)
        *.a:url.o(.data.rel.local*)
        . = ALIGN(64);
        library_data_end = .;
    }
}
INSERT AFTER .data;
